package client

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestJournalCallsOutlastAttemptTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.PathAuditCheck {
				time.Sleep(5 * time.Minute)
			} else {
				time.Sleep(silentNodeWait + time.Second)
			}
			answer(w, 1, 1, struct{}{})
		})
		c := newClient(t, Config{Addrs: []string{node.URL}, Timeout: 10 * time.Minute})
		if _, err := c.AuditCheck(t.Context()); err != nil {
			t.Error(err)
		}
		if _, err := c.Signatures(t.Context(), "ci"); err != nil {
			t.Error(err)
		}
	})
}
