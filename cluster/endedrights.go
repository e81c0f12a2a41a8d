package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// seenRights is what watchState has seen in earlier states. Only its goroutine uses it.
type seenRights struct {
	seen    uint64             // newest entry that took a right away
	cluster *lifecycle.Cluster // as last seen, for changes of the settings
}

// watchState looks at each published state. Apply only publishes, because it must never
// wait for locks of readers.
func (n *Node) watchState(ctx context.Context) {
	again := time.NewTimer(time.Hour) // set below
	defer again.Stop()
	for {
		v := n.View()
		n.handleEndedRights(v)
		again.Stop()
		if wait := n.notifyLastCommit(v.Position().Index); wait > 0 {
			again.Reset(wait)
		}
		select {
		case <-ctx.Done():
			return
		case <-n.fsm.Changed(v.Position().Index):
		case <-again.C:
		}
	}
}

// handleEndedRights looks for rights that ended in a new state. It drops a lease that this
// node has lost, waits for older release checks before the leader asks for it, and wakes the
// leader's fences.
func (n *Node) handleEndedRights(v *state.View) {
	w := &n.endedRights
	if c := v.Cluster(); c != w.cluster {
		w.cluster = c
		n.holder.SetTiming(leaseTiming(v))
		n.setWriteAhead(c)
	}
	if why := whyNotSigner(v, n.ID); why != "" {
		n.holder.Drop(why)
	}
	open, unsettled := v.OpenFences(), v.UnsettledFences()
	if len(open) > 0 {
		if newest := open[len(open)-1].Index; newest > w.seen {
			w.seen = newest
			n.fences.seen(newest, n.Elapsed())
			n.releases.begin()
		}
	}
	if len(open)+len(unsettled) > 0 {
		n.fences.wake()
	}
}

// setWriteAhead lets the log store use its write-ahead file after a migration. Before, the node
// may be downgraded to a release that does not read that file.
func (n *Node) setWriteAhead(c *lifecycle.Cluster) {
	n.logs.WriteAhead(!n.SyncBolt && c != nil && c.Format >= command.MinServedFormat)
}

// waitForReleases waits until all release checks use the newest state, and returns the index
// of that state.
func (n *Node) waitForReleases(context.Context) (uint64, error) {
	v := n.View()
	n.holder.SetTiming(leaseTiming(v)) // the fence of an entry that shortens leases depends on it
	n.WaitForReleases(v)
	n.holder.Advance(n.applied(v))
	return n.holder.Fenced(), nil
}

// HandleFence answers a leader's fence request after this node has applied the entry and
// its release checks use it. It answers within a round or returns an error.
func (n *Node) HandleFence(ctx context.Context, from lifecycle.NodeID, r lease.FenceRequest) (lease.FenceAck, error) {
	if n.closed.Load() {
		return lease.FenceAck{}, ledger.ErrStopped
	}
	c := n.View().Cluster()
	if c == nil {
		return lease.FenceAck{}, fmt.Errorf("%w: this node knows of no cluster yet", ledger.ErrEpoch)
	}
	if err := n.holder.CheckFence(from, c.ID, c.Epoch, r); err != nil {
		return lease.FenceAck{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	if err := n.reach(ctx, r.Index); err != nil {
		return lease.FenceAck{}, fmt.Errorf("apply entry %d before it is fenced: %w", r.Index, err)
	}
	if n.holder.Fenced() < r.Index { // otherwise watchState was faster
		if _, err := n.releases.call(ctx); err != nil {
			return lease.FenceAck{}, fmt.Errorf("wait for the release checks of an older state: %w", err)
		}
	}
	fault.Reached(fault.FenceAck)
	return n.holder.Answer(r), nil
}
