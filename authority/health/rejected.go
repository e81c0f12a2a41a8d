package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// UnsignedChangeRejected is the code for a leader that proposed entries without their signatures.
const UnsignedChangeRejected Code = "unsigned_change_rejected"

const rejectedEntryReported = 7 * lifecycle.Day

// RejectedEntries reports forged entries for a week, or until a compromised node is removed. now
// must be this node's time, because a leader can advance the cluster's clock.
func RejectedEntries(v *state.View, now lifecycle.Instant) []EvidenceProblem {
	c := v.Cluster()
	if c == nil || c.Rejected == nil {
		return nil
	}
	r := c.Rejected
	if now > r.At.Add(rejectedEntryReported) || slices.ContainsFunc(v.Nodes(), func(n *lifecycle.Node) bool { return n.Compromised && n.RemovedAt > r.At }) {
		return nil
	}
	claimed := "an unknown node"
	if n := v.Node(r.Node); n != nil {
		claimed = n.Name
	}
	return []EvidenceProblem{{
		Problem: Problem{Code: UnsignedChangeRejected, Critical: true,
			Message: fmt.Sprintf("the leader of Raft term %d may be compromised: it proposed a change without a valid signature at %s, and identified itself as %s; attempts so far: %d",
				r.Term, r.At, claimed, r.Count),
			Hint: "check the other nodes' logs for which node led that term, disconnect it, then run: chancery node remove NODE --compromised --plan"},
		Confidential: fmt.Sprintf("the last was %s in the name of %q", r.Command, r.Actor),
	}}
}
