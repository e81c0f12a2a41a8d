package client

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// TestSilentLeader: a node that takes a revocation and never answers does not use up the
// time that the caller wants to wait for the fence. The next one is told the same request.
func TestSilentLeader(t *testing.T) { synctest.Test(t, testSilentLeader) }

func testSilentLeader(t *testing.T) {
	silent := startNode(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	var asked int
	other := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		op := wire.Operation{RequestID: r.Header.Get(wire.HeaderRequestID), Verb: "revoke", Reached: wire.Committed, Fenced: &wire.Reached{}, Warnings: []string{"w"}}
		if r.Method == http.MethodGet {
			op.RequestID, op.Warnings = strings.TrimPrefix(r.URL.Path, "/v1/operations/"), nil
			if asked++; asked == 2 {
				op.Reached, op.Fenced = wire.Fenced, &wire.Reached{At: 5}
			}
		}
		answer(w, 1, 1, op)
	})
	c := newClient(t, Config{Addrs: []string{silent.URL, other.URL}, AttemptTimeout: 100 * time.Millisecond, Timeout: time.Minute})
	for _, opts := range [][]Option{{Wait(wire.Fenced, time.Minute)}, nil} {
		asked = 0
		op, err := c.Revoke(t.Context(), "ci", wire.Revoke{Reason: "keyCompromise"}, opts...)
		if err != nil || !op.Has(wire.Fenced) || len(op.Warnings) != 1 {
			t.Fatalf("%+v, %v", op, err)
		}
	}
	first, then := silent.requests(), other.requests()
	if len(first) != 1 || first[0].Header.Get(wire.HeaderRequestID) != then[0].Header.Get(wire.HeaderRequestID) {
		t.Errorf("the silent node was asked %d times; the other was told another request", len(first))
	}
	if within := first[0].URL.Query().Get(wire.QueryWithin); within != "1s" {
		t.Errorf("the change itself may be held for %s", within)
	}
}

// TestWaitBesideHangingNode: the fence waits for a node that hangs, and the client need not.
func TestWaitBesideHangingNode(t *testing.T) { synctest.Test(t, testWaitBesideHangingNode) }

func testWaitBesideHangingNode(t *testing.T) {
	fenced := wire.Operation{Verb: "suspend", Reached: wire.Committed, Fenced: &wire.Reached{}}
	leader := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		op := fenced
		if op.RequestID = r.Header.Get(wire.HeaderRequestID); r.Method == http.MethodGet {
			op.Reached, op.Fenced = wire.Fenced, &wire.Reached{At: 5}
		}
		answer(w, 1, 1, op)
	})
	follower := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			<-r.Context().Done()
			return
		}
		w.Header().Set("Location", leader.URL+r.URL.Path)
		w.WriteHeader(http.StatusTemporaryRedirect)
	})
	c := newClient(t, Config{Addrs: []string{follower.URL, leader.URL}})
	var told string
	op, err := c.Suspend(t.Context(), "ci", wire.VersionVerb{}, Wait(wire.Fenced, time.Minute), OnAnswer(func(addr string, _ http.Header) { told = addr }))
	if err != nil || !op.Has(wire.Fenced) {
		t.Fatalf("%+v, %v", op, err)
	}
	if n := len(follower.requests()); n != 1 {
		t.Errorf("the node that hangs got %d requests instead of 1", n)
	}
	if told != leader.URL {
		t.Errorf("told that %q has answered", told)
	}
}
