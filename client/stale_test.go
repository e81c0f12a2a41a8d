package client

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// TestReadsWithoutAQuorum end soon, and old answers are to be had by whoever asks for them.
func TestReadsWithoutAQuorum(t *testing.T) { synctest.Test(t, testReadsWithoutAQuorum) }

func testReadsWithoutAQuorum(t *testing.T) {
	n := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(wire.HeaderConsistency) != wire.Stale {
			refuse(w, wire.IsStale)
			return
		}
		answer(w, 1, 1, wire.Key{Name: "ci"})
	})
	conf := Config{Addrs: []string{n.URL}, Timeout: time.Minute, Patience: 100 * time.Millisecond}
	began := time.Now()
	_, err := newClient(t, conf).Key(t.Context(), "ci")
	var gone *Unavailable
	if !errors.As(err, &gone) || wire.CodeOf(gone.Err) != wire.IsStale || time.Since(began) > 20*time.Second {
		t.Errorf("after %s: %v", time.Since(began), err)
	}
	answers := 0
	conf.Stale, conf.OnAnswer = true, func(string, http.Header) { answers++ }
	if k, err := newClient(t, conf).Key(t.Context(), "ci"); err != nil || k.Name != "ci" || answers != 1 {
		t.Errorf("an old answer: %+v, %v; %d were shown", k, err, answers)
	}
}
