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
	return x.checkAllSigned(c.Voters, c.Statement(x.Cluster()), c.Kind())
}

// checkAllSigned requires a signature from each of the voters that has not been removed.
func (x *tx) checkAllSigned(voters []lifecycle.NodeID, statement []byte, kind command.Kind) Outcome {
	signers := x.signingNodes(statement)
	for _, id := range voters {
		if n := x.Node(id); n != nil && n.Status == lifecycle.Removed {
			continue
		}
		if !slices.ContainsFunc(signers, func(n *lifecycle.Node) bool { return n.ID == id }) {
			return refuse(SignatureRequired, kind.String(), "the entry lacks the signature of voter %s", id.Short())
		}
	}
	return Outcome{}
}
