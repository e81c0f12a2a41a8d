package client

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestLateUnstoredCertificateIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		slow := startNode(t, func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(100 * time.Millisecond)
			answer(w, 1, 1, wire.SSHCertificate{Unstored: requests.Add(1) == 1})
		})
		c := newClient(t, Config{Addrs: []string{slow.URL}, SignDeadline: 50 * time.Millisecond})
		cert, err := c.SignSSH(t.Context(), "users", wire.SignSSH{})
		if err != nil || cert.Unstored || requests.Load() != 2 {
			t.Errorf("got %+v, %v after %d requests; want the stored certificate of the second", cert, err, requests.Load())
		}
	})
}
