package cluster

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A node that keeps rejecting snapshots must not keep every node busy with writing them.
const (
	minSnapshotBackoff = 10 * time.Second
	maxSnapshotBackoff = 10 * time.Minute
)

type snapshotBackoff struct {
	delay time.Duration
	until time.Duration // Elapsed time
}

// createSignedSnapshot has every node create a snapshot, and waits until this leader's attempt ends.
func (n *Node) createSignedSnapshot(ctx context.Context) {
	if !n.Leadership().Ready {
		return
	}
	if err := n.checkSpace(); err != nil {
		n.Logger.Warn("create a signed snapshot", "err", err)
		return
	}
	job := n.snapshotJob.Load()
	if job == nil || !job.running() { // a new mark would cancel it
		n.proposeSystem(&command.MarkCheckpoint{Snapshot: true})
		job = n.snapshotJob.Load()
	}
	if job != nil {
		select {
		case <-job.done:
		case <-ctx.Done():
		}
	}
}

// noteRejection wakes keepSnapshots if a node has rejected what this leader sent.
func (n *Node) noteRejection(r Report) {
	if r.RejectedSnapshot == nil {
		return
	}
	select {
	case n.snapshotRejected <- struct{}{}:
	default:
	}
}

// snapshotRequested reports whether a node needs a newer snapshot than this leader has, and is not
// in backoff. It updates backoffs.
func (n *Node) snapshotRequested(backoffs map[lifecycle.NodeID]snapshotBackoff) (requested bool) {
	if !n.Leadership().Ready || n.View().Cluster() == nil {
		return false
	}
	now := n.Elapsed()
	for _, r := range n.peers.reports(now, n.Wall()) {
		switch b := backoffs[r.Node]; {
		case r.RejectedSnapshot == nil || r.AgeMS > clockHeardFor.Milliseconds():
			delete(backoffs, r.Node)
		case now >= b.until && !n.canOfferMore(r.RejectedSnapshot):
			b.delay = min(max(2*b.delay, minSnapshotBackoff), maxSnapshotBackoff)
			b.until = now + b.delay
			backoffs[r.Node], requested = b, true
		}
	}
	return requested
}

// canOfferMore reports whether Raft's next attempt will send something other than what was rejected.
func (n *Node) canOfferMore(r *SnapshotRejection) bool {
	if r.Index == 0 {
		first, err := n.logs.FirstIndex()
		return err == nil && first > 1
	}
	newest, err := newestSnapshot(n.fsm.Snapshots())
	return err == nil && newest > r.Index
}
