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

func (w *world) setRegion(node int, region string) {
	n := w.View().Node(w.nodes[node])
	w.do(&command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Region: region})
}

// placeVoters makes the first nodes voters in the given regions.
func placeVoters(regions ...string) func(*world) {
	return func(w *world) {
		for i, region := range regions {
			w.promote(i)
			w.setRegion(i, region)
		}
	}
}

// shareKeyInOneRegion gives a key to every node, and breaks the key store of the only one outside us.
func shareKeyInOneRegion(w *world) {
	w.use(newKeyFixture(w.t, lifecycle.Shared, nil))
	placeVoters("us", "eu", "us")(w)
	w.node2.Keystore.OK = false
}

// preferRegion sets leader_regions in a cluster with voters in us and eu, and a replica in ap.
func preferRegion(region string) func(*world) {
	return func(w *world) {
		placeVoters("us", "eu")(w)
		w.setRegion(2, "ap")
		w.set(func(s *lifecycle.Settings) { s.LeaderRegions = []string{region} })
	}
}

func stopDrainedVoter(w *world) {
	w.promote(1, 2)
	w.drain(1)
	w.down = []int{1}
}

func (w *world) drain(node int) {
	w.do(&command.SetNodeStatus{ID: w.nodes[node], Status: lifecycle.Quarantined, Reason: "test", Until: w.Clock().At().Add(lifecycle.Hour)})
}
