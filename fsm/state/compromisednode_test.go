package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestCompromisedNodeLeavesBundle(t *testing.T) {
	for _, removedEarlier := range []bool{false, true} {
		f := newFixture(t)
		id := ledgertest.Join(t, f.l, "delta")
		inBundle := func() bool {
			v := f.l.View()
			return slices.ContainsFunc(v.NodeCAs(0), func(der []byte) bool { return slices.Equal(der, v.Node(id).CACert) })
		}
		remove := &command.SetNodeStatus{ID: id, Status: lifecycle.Removed, Compromised: true}
		f.refused(state.NodeNotQuarantine, "admin", remove)
		f.ok(&command.SetNodeStatus{ID: id, Status: lifecycle.Quarantined})
		if removedEarlier {
			f.ok(&command.SetNodeStatus{ID: id, Status: lifecycle.Removed})
		}
		if !inBundle() {
			t.Errorf("removedEarlier=%t: the CA left the bundle too early", removedEarlier)
		}
		f.ok(remove)
		if n := f.l.View().Node(id); n.Status != lifecycle.Removed || inBundle() {
			t.Errorf("removedEarlier=%t: status %s, in bundle %t", removedEarlier, n.Status, inBundle())
		}
		f.refused(state.IllegalTransition, "admin", remove)

		f.ok(&command.AddJoinToken{ID: "join-again", MACKey: make([]byte, 32), ExpiresAt: f.now().Add(lifecycle.Hour)})
		f.refused(state.NodeNotMember, "admin", &command.JoinNode{TokenID: "join-again", Node: ledgertest.Record(id, "delta")})
	}
}
