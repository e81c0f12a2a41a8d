package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A Conflict means that a leader lacks entries that this node has applied. Raft rules that out,
// unless a voter's disk was rolled back. Raft would overwrite the entries, which may be the only
// copy of a revocation, so the node keeps its log and state and stops following.
//
// The conflict ends when a leader has those entries after all, or when the node is rebuilt.
type Conflict struct {
	Index   uint64 `json:"index"`   // an applied entry that the leader lacks; the first one, if known
	Applied uint64 `json:"applied"` // the last entry that this node had applied

	// Count is the number of withdrawals from Index on, and Withdrawals names the first few.
	Count       int      `json:"count,omitempty"`
	Withdrawals []string `json:"withdrawals,omitempty"`

	Reapplied bool `json:"reapplied,omitempty"` // the cluster has all of the withdrawals again
}

var errConflict = errors.New("the leader lacks entries that this node has applied; run: chancery status")

const (
	// rejectTimeouts is for how many Raft timeouts a conflicting leader is ignored. If most voters
	// ignore it, they elect one of their own in that time.
	rejectTimeouts = 30

	// searchStep is how many entries the leader is sent back at a time. They fit in one request.
	searchStep = 128

	maxNamedWithdrawals = 10
)

type conflictState struct {
	current  atomic.Pointer[Conflict]
	mu       sync.Mutex  // serializes changes of current and its file
	compared atomic.Bool // since the start, a leader has shown the last applied entry
	rejected sync.Map    // raft.ServerID to the Elapsed time until which its RPCs are rejected

	// leader is the node that was last added to rejected. Raft does not know it as the leader meanwhile.
	leader atomic.Pointer[lifecycle.NodeID]
}

// ReadConflict returns the conflict that is recorded in a data directory, or nil.
func ReadConflict(dir *disk.Dir) (*Conflict, error) {
	b, err := os.ReadFile(dir.Conflict())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	c := new(Conflict)
	if err == nil {
		err = json.Unmarshal(b, c)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; if the file is damaged, delete it", dir.Conflict(), err)
	}
	return c, nil
}

// Conflict returns this node's conflict with the leader, or nil. The caller must not modify it.
func (n *Node) Conflict() *Conflict { return n.conflict.current.Load() }

// HandleMarkReapplied is MarkReapplied at the request of another node, which must be the leader.
func (n *Node) HandleMarkReapplied(from lifecycle.NodeID) error {
	leader := n.Leadership().Leader
	if rejected := n.conflict.leader.Load(); leader == "" && rejected != nil {
		leader = *rejected
	}
	if from != leader {
		return fmt.Errorf("%w: node %s is not the leader that this node knows", errSender, from.Short())
	}
	return n.MarkReapplied()
}

// MarkReapplied records that this node's log is no longer the only copy of any withdrawal.
func (n *Node) MarkReapplied() error {
	n.conflict.mu.Lock()
	defer n.conflict.mu.Unlock()
	if n.Conflict() == nil {
		return nil
	}
	c := *n.Conflict()
	c.Reapplied = true
	return n.storeConflict(&c)
}

func (n *Node) storeConflict(c *Conflict) error {
	n.conflict.current.Store(c)
	b, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return disk.WriteFileAtomic(n.Dir.Conflict(), b, disk.FileMode)
}

func (n *Node) beginConflict(index uint64) {
	n.syncCommitIndex() // the entries must still count as applied after a power failure
	n.conflict.mu.Lock()
	defer n.conflict.mu.Unlock()
	if old := n.Conflict(); old != nil && old.Index <= index {
		return
	}
	v := n.View()
	c := &Conflict{Index: index, Applied: v.Position().Index}
	if err := errors.Join(c.nameWithdrawals(v), n.storeConflict(c)); err != nil {
		n.Logger.Error("record the conflict with the leader", "err", err)
	}
	n.freshest.Store(nil)
	n.holder.Drop(errConflict.Error())
	n.Logger.Error("the leader lacks entries that this node has applied; this node keeps them and stops following",
		"from", c.Index, "to", c.Applied, "withdrawals", c.Count, "first_withdrawals", c.Withdrawals, "next", "chancery status")
}

func (c *Conflict) nameWithdrawals(v *state.View) error {
	return v.Withdrawals(c.Index-1, func(_ uint64, w *lifecycle.Withdrawal) bool {
		if w.Kind.Lifts() {
			return true
		}
		if c.Count++; c.Count <= maxNamedWithdrawals {
			c.Withdrawals = append(c.Withdrawals, fmt.Sprintf("%.200s", w.String()))
		}
		return true
	})
}

func (n *Node) endConflict() {
	n.conflict.mu.Lock()
	defer n.conflict.mu.Unlock()
	if n.conflict.current.Swap(nil) == nil {
		return
	}
	n.Logger.Info("the current leader has the entries that this node has applied")
	if err := os.Remove(n.Dir.Conflict()); err != nil {
		n.Logger.Warn("remove the record of the conflict", "err", err)
	}
}

// checkLeader rejects the RPCs of a server that may not lead, or that recently caused a conflict.
func (n *Node) checkLeader(from raft.ServerID) error {
	if until, ok := n.conflict.rejected.Load(from); ok && n.Elapsed() < until.(time.Duration) {
		return errConflict
	}
	return n.checkEligible(from)
}

// checkEntries implements TransportConfig.CheckEntries. It compares digests, because a voter that
// has lost its vote can elect a second leader in the same term.
func (n *Node) checkEntries(req *raft.AppendEntriesRequest) (resendFrom uint64, err error) {
	applied, conflict := n.fsm.Position().Index, n.Conflict()
	heartbeat := req.PrevLogEntry == 0 && len(req.Entries) == 0
	if heartbeat || conflict == nil && n.conflict.compared.Load() && req.PrevLogEntry >= applied {
		return 0, nil
	}
	if !n.raftStarted.Load() {
		return 0, errors.New("this node is starting")
	}
	if req.Term < n.raft.CurrentTerm() {
		return 0, nil // a deposed leader may lack entries, and Raft rejects it
	}
	proof := applied // the entry that the leader must show
	if conflict != nil {
		proof = conflict.Index
	}
	var own raft.Log
	switch {
	case req.PrevLogEntry >= proof && n.canCompareFrom(proof):
		return proof, nil
	case req.PrevLogEntry >= proof: // only Raft's comparison of terms is possible
		n.conflict.compared.Store(true)
		if conflict != nil && applied > conflict.Applied {
			n.endConflict()
		}
	case n.logs.GetLog(req.PrevLogEntry, &own) == nil && own.Term != req.PrevLogTerm:
		return 0, nil // Raft makes the leader go back to the first difference
	}
	proven := false
	for i, entry := range req.Entries {
		switch {
		case entry.Index > applied || n.logs.GetLog(entry.Index, &own) != nil:
		case bytes.Equal(own.Extensions, entry.Extensions):
			proven = entry.Index >= proof
		case n.logMatchesSnapshots(entry.Index):
			n.beginConflict(entry.Index)
			earlier := max(entry.Index, searchStep+2) - searchStep
			if i == 0 && n.Conflict() != conflict && earlier < entry.Index && n.canCompareFrom(earlier) {
				return earlier, nil // the first difference may precede this request
			}
			n.conflict.leader.Store(new(nodeOf(raft.ServerID(req.ID))))
			n.conflict.rejected.Store(raft.ServerID(req.ID), n.Elapsed()+rejectTimeouts*n.RaftTimeout)
			return 0, errConflict
		}
	}
	if proven {
		n.conflict.compared.Store(true)
		n.endConflict()
	}
	return 0, nil
}

// canCompareFrom reports whether the log has an applied entry and its predecessor, without which
// Raft would reject a request that starts at that entry.
func (n *Node) canCompareFrom(index uint64) bool {
	var l raft.Log
	return index > 1 && n.logs.GetLog(index-1, &l) == nil && n.logs.GetLog(index, &l) == nil && n.logMatchesSnapshots(index-1)
}

// logMatchesSnapshots reports whether the log's entry at an applied index is the one that was
// applied. During an install, the state is replaced before the log's uncommitted entries are deleted.
func (n *Node) logMatchesSnapshots(index uint64) bool {
	snapshots, err := n.fsm.Snapshots().List()
	if err != nil {
		return true // keep the entry
	}
	for _, s := range snapshots {
		var l raft.Log
		if s.Index >= index && (n.logs.GetLog(s.Index, &l) != nil || l.Term != s.Term) {
			return false
		}
	}
	return true
}
