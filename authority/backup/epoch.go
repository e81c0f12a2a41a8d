package backup

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Skipping epochs is harmless, but forged evidence must not exhaust the numbers.
const (
	maxProvenEpochs   = 1_000_000
	maxUnprovenEpochs = 1000
)

func (e *Evidence) noteEpoch(v *state.View, epoch uint64, source lifecycle.NodeID) {
	if n := v.Node(source); n != nil && n.Trusted() {
		e.provenEpoch = max(e.provenEpoch, epoch)
	} else {
		e.unprovenEpoch = max(e.unprovenEpoch, epoch)
	}
}

// LostEpochs returns how many epochs the evidence is ahead of v. A recovery must skip them, or
// clients that have seen one would not notice the recovery. Unproven evidence counts too, because a
// backup never knows the node that an earlier restore created from it.
func (e *Evidence) LostEpochs(v *state.View) uint64 {
	current := v.Cluster().Epoch
	proven := max(current, min(e.provenEpoch, current+maxProvenEpochs))
	return max(proven, min(e.unprovenEpoch, proven+maxUnprovenEpochs)) - current
}
