package api

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRemovalOfCompromisedNodePollsNoNode(t *testing.T) {
	var polls atomic.Int32
	n := start(t, func(c *Config) {
		c.Cluster = func(context.Context) ClusterStatus {
			polls.Add(1)
			return ClusterStatus{}
		}
	})
	id := ledgertest.NodeID("node2")
	n.ledger.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
	n.ledger.Must(t, &command.SetNodeStatus{ID: id, Status: lifecycle.Quarantined})
	path, removal := wire.Path(wire.PathRemoveNode, "node2"), wire.RemoveNode{Compromised: true}

	plan := get[wire.Operation](t, n.ask("admin", "POST", path+"?plan=true", removal))
	if !slices.ContainsFunc(plan.Warnings, func(w string) bool { return strings.Contains(w, "no spare voter") }) {
		t.Errorf("the plan warns %q", plan.Warnings)
	}
	polls.Store(0)
	get[wire.Operation](t, n.ask("admin", "POST", path, removal))
	if polls.Load() != 0 {
		t.Error("the removal waited for the other nodes")
	}
}
