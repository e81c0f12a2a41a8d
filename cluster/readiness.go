package cluster

import (
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/fsm/ledger"
)

// CheckCaughtUp returns an error if other nodes are likely to serve a newer state. A node without
// a leader passes, because its state may be the best one available.
func (n *Node) CheckCaughtUp() error {
	if n.Conflict() != nil {
		return errConflict
	}
	age, confirmed := n.freshest.Load().age(n.Elapsed())
	applied, target := n.fsm.Position().Index, n.leaderIndex.Load()
	hasLeader := n.Leadership().Leader != ""
	switch {
	case confirmed && age <= ledger.DefaultBound:
		return nil
	case hasLeader && applied < target:
		return fmt.Errorf("this node is catching up: it has applied %d of %d entries", applied, target)
	case hasLeader && !confirmed:
		return errors.New("this node is catching up: the leader has not confirmed its state yet")
	case !confirmed && n.Elapsed()-n.startedAt < 2*n.pace().follow:
		return errors.New("this node has just started and is looking for a leader")
	}
	return nil
}
