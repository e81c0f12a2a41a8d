package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkCheckpoint requires a signature from each member that the checkpoint lists. recordCheckpoint
// then requires that the list is a majority of the voters. A concurrent change of the voters
// therefore fails there, and does not count as the attempt of a faulty leader.
func (x *tx) checkCheckpoint(c *command.RecordCheckpoint) Outcome {
	signers := x.signingNodes(c.Statement(x.Cluster()))
	for _, id := range c.Voters {
		if n := x.Node(id); n != nil && n.Status == lifecycle.Removed {
			continue
		}
		if !slices.ContainsFunc(signers, func(n *lifecycle.Node) bool { return n.ID == id }) {
			return refuse(SignatureRequired, c.Kind().String(), "the checkpoint lacks the signature of voter %s", id.Short())
		}
	}
	return Outcome{}
}
