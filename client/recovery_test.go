package client

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestAppliedChangeSucceedsInNewEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 2, 5, wire.Operation{}) })
		c := newClient(t, Config{Addrs: []string{node.URL}})
		c.Anchor(1, 9)
		if _, err := c.Quarantine(t.Context(), "n2", wire.Quarantine{}); err != nil {
			t.Errorf("applied change: %v", err)
		}
		if _, err := c.Key(t.Context(), "ci"); !errors.Is(err, ErrEpoch) {
			t.Errorf("next read: got %v, want ErrEpoch", err)
		}
	})
}

func TestNodeThatMissedRecoveryIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 9, wire.Key{Name: "old"}) })
		recovered := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 2, 5, wire.Key{Name: "new"}) })
		c := newClient(t, Config{Addrs: []string{old.URL, recovered.URL}, OnRecovery: func(EpochChanged) bool { return true }})
		c.Anchor(2, 5)
		if k, err := c.Key(t.Context(), "ci"); err != nil || k.Name != "new" {
			t.Errorf("got %+v, %v", k, err)
		}
	})
}

func TestReplayingNodeDoesNotAnchorNewClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replaying := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.HeaderFreshness, wire.Stale)
			if r.URL.Path == wire.PathStatus {
				answer(w, 1, 9, wire.Status{})
				return
			}
			w.Header().Set(wire.HeaderEpoch, "1")
			w.Header().Set(wire.HeaderIndex, "9")
			refuse(w, wire.IsStale)
		})
		current := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 3, 50, wire.Key{}) })
		c := newClient(t, Config{Addrs: []string{replaying.URL, current.URL}})
		if _, err := c.Status(t.Context(), At(replaying.URL)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Key(t.Context(), "ci"); err != nil {
			t.Error(err)
		}
	})
}

func TestUnconfirmedRecoveryIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		node := startNode(t, func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			refuse(w, wire.RecoveryUnconfirmed)
		})
		_, err := newClient(t, Config{Addrs: []string{node.URL}}).Key(t.Context(), "ci")
		if wire.CodeOf(err) != wire.RecoveryUnconfirmed || requests.Load() != 1 {
			t.Errorf("got %v after %d requests", err, requests.Load())
		}
	})
}
