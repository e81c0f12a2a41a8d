package api

import (
	"context"
	"testing"

	"github.com/chancery-project/chancery/authority/lostentries"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// forkedNode has applied entries that the cluster lacks.
type forkedNode struct {
	view      *state.View
	reapplied bool
}

func (f *forkedNode) Source(lifecycle.NodeID) lostentries.Source {
	return func(_ context.Context, req lostentries.Request) (lostentries.Response, error) {
		return lostentries.Serve(f.view, req)
	}
}

func (f *forkedNode) MarkReapplied(context.Context, lifecycle.NodeID) error {
	f.reapplied = true
	return nil
}

func TestReapply(t *testing.T) {
	forked := new(forkedNode)
	n := start(t, func(c *Config) { c.LostEntries = forked })
	lost := ledgertest.New(t, ledgertest.WithState(n.ledger.Rows()), ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithClock(n.ledger.Clock()))
	lost.Must(t, &command.RevokePrincipal{Name: "auditor"})
	forked.view = lost.View()

	for _, step := range []struct {
		query   string
		applied bool
	}{{"?plan=true", false}, {"", true}} {
		r := get[wire.Reapplied](t, n.ask("admin", "POST", wire.Path(wire.PathReapply, "node2")+step.query, wire.Reapply{}))
		revoked := n.ledger.View().Principal("auditor").RevokedAt != 0
		if r.Count == 0 || r.ReviewCount != 0 || revoked != step.applied || forked.reapplied != step.applied {
			t.Errorf("query %q: %+v, revoked = %v, node notified = %v", step.query, r, revoked, forked.reapplied)
		}
	}
}
