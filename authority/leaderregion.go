package authority

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits for handing leadership to a preferred region.
const (
	regionInterval = 15 * time.Second // between two checks, while another region is preferred
	regionSteady   = time.Minute      // how long the next leader must have answered, under this one
	regionRetry    = 10 * time.Minute // until the next attempt after a failure
)

// regionKeeper hands leadership to a node of the region that the settings prefer. It waits
// until the cluster is calm: a new leader waits longer for nodes that do not answer a fence.
type regionKeeper struct {
	retry lifecycle.Instant // earliest next attempt after a failure
}

// run does what is due and returns the time until the next check, 0 if there is nothing to do.
func (k *regionKeeper) run(ctx context.Context, s *Service, v *state.View, now lifecycle.Instant) time.Duration {
	wanted := v.Cluster().Settings.LeaderRegions
	self := v.Node(s.ledger.NodeID())
	if len(wanted) == 0 || self == nil || self.Region == wanted[0] {
		return 0
	}
	next := preferredLeader(v, self, s.members.Heard)
	if next == nil || now < k.retry || len(v.OpenFences()) > 0 {
		return regionInterval
	}
	if err := s.members.TransferLeadership(ctx, next.ID); err != nil {
		k.retry = now.Add(lifecycle.Milliseconds(regionRetry.Milliseconds()))
		s.log.Warn("hand leadership to a preferred region: it is tried again later", "region", next.Region, "node", next.Name, "err", err)
		return regionInterval
	}
	s.log.Info("leadership was handed to a preferred region", "region", next.Region, "node", next.Name)
	return 0
}

// preferredLeader returns the voter that should lead instead of self, nil if there is none or
// it has not been well for long enough.
func preferredLeader(v *state.View, self *lifecycle.Node, heard func(lifecycle.NodeID) ledger.Heard) (best *lifecycle.Node) {
	rank := v.Cluster().Settings.LeaderRank
	least := rank(self.Region)
	for _, n := range v.Nodes() {
		if !n.Voter || n.Status != lifecycle.Member || rank(n.Region) >= least {
			continue
		}
		if h := heard(n.ID); canVote(h) && h.Steady >= regionSteady && !h.SlowDisk {
			best, least = n, rank(n.Region)
		}
	}
	return best
}
