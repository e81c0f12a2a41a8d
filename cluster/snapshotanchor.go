package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

var errNeedsSnapshot = errors.New("this node has no state and requires signatures, so it must start from a signed snapshot")

// A SnapshotRejection is a node's reason for not accepting the leader's state. The leader responds
// by having a new snapshot signed.
type SnapshotRejection struct {
	Index  uint64 `json:"index"` // of the snapshot; 0 if the leader sent log entries instead
	Reason string `json:"reason"`

	// Unsigned is set if too few known voters signed the snapshot.
	Unsigned bool `json:"unsigned,omitempty"`

	applied uint64 // the rejection ends when the node's state moves past this index
}

// SnapshotAnchor returns what this node requires of a snapshot, or nil if it requires no signatures.
// Store it outside the state, as Config.Anchor for after a rebuild.
func (n *Node) SnapshotAnchor() *snapshot.Anchor { return n.anchorFor(n.View()) }

func (n *Node) anchorFor(v *state.View) *snapshot.Anchor {
	if v.Cluster() != nil {
		return snapshot.AnchorOf(v)
	}
	return n.Anchor
}

// checkAppend implements TransportConfig.CheckEntries. An anchored node without a state accepts no
// entries: those before the switch to signed_changes=required are unsigned, so a faulty leader could
// invent a history in which it is the admin.
func (n *Node) checkAppend(req *raft.AppendEntriesRequest) (resendFrom uint64, err error) {
	if req.PrevLogEntry > 0 && req.PrevLogTerm == 0 { // it would match a placeholder of raftLogStore
		return 0, fmt.Errorf("%w: entry %d has no term", ErrSender, req.PrevLogEntry)
	}
	for i, entry := range req.Entries { // Raft would replace whichever entry has the index
		if entry.Index != req.PrevLogEntry+1+uint64(i) {
			return 0, fmt.Errorf("%w: entry %d does not follow entry %d", ErrSender, entry.Index, req.PrevLogEntry+uint64(i))
		}
	}
	switch {
	case n.Anchor == nil || n.View().Cluster() != nil:
		return n.checkEntries(req)
	case req.PrevLogEntry > 0:
		return 1, nil
	case len(req.Entries) > 0:
		return 0, n.rejectSnapshot(0, errNeedsSnapshot)
	}
	return 0, nil // a heartbeat
}

// rejectSnapshot records why the snapshot at index was rejected, and returns the error for the leader.
func (n *Node) rejectSnapshot(index uint64, err error) error {
	r := &SnapshotRejection{Index: index, Reason: err.Error(), Unsigned: errors.Is(err, snapshot.ErrUnsigned), applied: n.fsm.Position().Index}
	if r.Unsigned {
		err = fmt.Errorf("%w. If those voters are down, start them. If they have been replaced, join this node again: chancery node token --adopt NAME", err)
	}
	if old := n.rejection.Swap(r); old == nil || *old != *r {
		n.Logger.Warn("waiting for a new signed snapshot", "reason", err)
	}
	return err
}

// rejectedSnapshot returns the last rejection, or nil if the node has made progress since.
func (n *Node) rejectedSnapshot() *SnapshotRejection {
	if r := n.rejection.Load(); r != nil && r.applied == n.fsm.Position().Index {
		return r
	}
	return nil
}
