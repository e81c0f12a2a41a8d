package client

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// TestNextAfterTheWait: what was waited for is not proposed to be waited for, and what the
// first answer alone proposes is kept.
func TestNextAfterTheWait(t *testing.T) { synctest.Test(t, testNextAfterTheWait) }

func testNextAfterTheWait(t *testing.T) {
	node := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		op := wire.Operation{RequestID: "r-1", Verb: "node remove", Reached: wire.Committed, Next: []string{"chancery wait r-1 --for fenced", "chancery issuer affected corp --node n3"}}
		if r.Method == http.MethodGet {
			op.Reached, op.Complete, op.Next = wire.Settled, true, []string{}
		}
		answer(w, 1, 1, op)
	})
	c := newClient(t, Config{Addrs: []string{node.URL}, Timeout: time.Minute})
	op, err := c.RemoveNode(t.Context(), "n3", wire.RemoveNode{}, Wait(wire.Settled, time.Minute))
	if err != nil || !slices.Equal(op.Next, []string{"chancery issuer affected corp --node n3"}) {
		t.Errorf("%+v, %v", op, err)
	}
}

func TestWarningsBeforeAndAfterTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			op := wire.Operation{RequestID: "r-1", Verb: "node remove", Reached: wire.Committed, Warnings: []string{"first", "both"}}
			if r.Method == http.MethodGet {
				op.Reached, op.Complete, op.Warnings = wire.Settled, true, []string{"both", "last"}
			}
			answer(w, 1, 1, op)
		})
		c := newClient(t, Config{Addrs: []string{node.URL}, Timeout: time.Minute})
		op, err := c.RemoveNode(t.Context(), "n3", wire.RemoveNode{}, Wait(wire.Settled, time.Minute))
		if err != nil || !slices.Equal(op.Warnings, []string{"first", "both", "last"}) {
			t.Errorf("%+v, %v", op, err)
		}
	})
}
