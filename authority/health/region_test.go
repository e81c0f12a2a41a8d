package health_test

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func setRegions(nodes ...int) func(*world) {
	return func(w *world) {
		for _, i := range nodes {
			n := w.View().Node(w.nodes[i])
			w.do(&command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Region: "eu-west"})
		}
	}
}

// replaceNodeInRegion replaces node3 with a node that has no region.
func replaceNodeInRegion(w *world) {
	setRegions(0, 1, 2)(w)
	w.do(&command.SetNodeStatus{ID: w.nodes[2], Status: lifecycle.Quarantined})
	w.do(&command.SetNodeStatus{ID: w.nodes[2], Status: lifecycle.Removed})
	w.do(&command.AddJoinToken{ID: "0011223344556677", MACKey: make([]byte, 32), ExpiresAt: w.Clock().At().Add(lifecycle.Hour)})
	w.do(&command.JoinNode{TokenID: "0011223344556677", Node: ledgertest.Record(ledgertest.NodeID("successor"), "node3")})
}
