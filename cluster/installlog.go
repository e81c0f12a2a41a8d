package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// hashicorp/raft does not follow figure 13 of the Raft paper when it installs a snapshot. It keeps
// old entries, committed or not, and sends them as committed if this node leads later. This file
// deletes them, so that every entry up to the newest snapshot is a committed one, and works around
// the places where Raft then misses them.

// entryID identifies a log entry.
type entryID struct{ index, term uint64 }

// discardReplaced deletes the entries that a snapshot ending at base has replaced. applied is the
// index of the state, which must contain the snapshot.
//
// It runs after each install and at each start. The start covers a crash between the install and
// the deletion, and logs that an earlier release left behind.
func (s *LogStore) discardReplaced(base entryID, applied uint64) error {
	through, err := s.lastReplaced(base, applied)
	if err == nil {
		err = s.DeleteRange(1, through)
	}
	if err != nil {
		return fmt.Errorf("delete the raft entries that the snapshot at %d replaces: %w", base.index, err)
	}
	return nil
}

// lastReplaced returns the index through which the log may differ from a snapshot that ends at base.
func (s *LogStore) lastReplaced(base entryID, applied uint64) (uint64, error) {
	var l raft.Log
	err := s.GetLog(base.index, &l)
	if err == nil && l.Term != base.term {
		if applied > base.index {
			return 0, errors.New("this node has applied entries that contradict it; keep a copy of the data directory, and run: chancery node rebuild")
		}
		return s.LastIndex()
	}
	// Entries that lead up to base without a gap are committed.
	index := base.index
	for err == nil {
		index--
		err = s.GetLog(index, &l)
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		err = nil
	}
	return index, err
}

// firstEntry returns the oldest entry, or zero if the log is empty or cannot be read.
func (s *LogStore) firstEntry() entryID {
	for previous := uint64(0); ; {
		first, err := s.FirstIndex()
		if err != nil || first == previous {
			return entryID{}
		}
		var l raft.Log
		if s.GetLog(first, &l) == nil {
			return entryID{first, l.Term}
		}
		previous = first // a compaction has just deleted it
	}
}

// snapshotBase returns the last entry of the snapshot that this node started with or installed
// since. The state contains it, but the log may not.
func (n *Node) snapshotBase() entryID { return *n.base.Load() }

// holds reports whether this node has a leader's entry, and whether it is in the log. Of the entries
// that a snapshot has replaced, it knows only that they are committed and that their terms never fall.
func (n *Node) holds(id entryID) (held, inLog bool) {
	var l raft.Log
	if n.logs.GetLog(id.index, &l) == nil {
		return l.Term == id.term, true
	}
	oldest := n.snapshotBase()
	if first := n.logs.firstEntry(); first.index > oldest.index+1 {
		oldest = first // this node's own snapshot has replaced the entries before it
	}
	return id == oldest || id.index < oldest.index && id.term <= oldest.term, false
}

// trimReplaced removes from a request what a snapshot has replaced. Raft looks for the previous entry
// and for duplicates only in the log, so it would reject the request and every earlier one, and be sent
// the same snapshot forever. Call it after limitCommitIndex.
func (n *Node) trimReplaced(r *raft.AppendEntriesRequest) {
	if r.PrevLogEntry == 0 && len(r.Entries) == 0 { // a heartbeat
		return
	}
	if held, inLog := n.holds(entryID{r.PrevLogEntry, r.PrevLogTerm}); !held || inLog {
		return
	}
	entries := r.Entries
	for ; len(entries) > 0; entries = entries[1:] {
		held, inLog := n.holds(entryID{entries[0].Index, entries[0].Term})
		if inLog || !held && entries[0].Index > n.fsm.Position().Index {
			break
		}
		if !held {
			return // it contradicts the snapshot
		}
	}
	r.PrevLogEntry, r.PrevLogTerm, r.Entries = 0, 0, entries // 0 turns Raft's consistency check off
}

// needsSnapshot reports whether a snapshot that ends at last must be installed. A node with a conflict
// may have other entries of the same index and term, so it installs every snapshot that is not older.
func (n *Node) needsSnapshot(last entryID) bool {
	held, _ := n.holds(last)
	return !held || n.Conflict() != nil && last.index >= n.fsm.Position().Index
}

// skipSnapshot handles a snapshot whose last entry this node already has, and reports whether it did.
// Raft only learns that the entry is committed. An install would reset its membership and its applied
// index to those of the snapshot, although it may have later ones.
func (t *Transport) skipSnapshot(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok || t.config.node == nil || t.config.node.needsSnapshot(entryID{request.LastLogIndex, request.LastLogTerm}) {
		return false
	}
	if _, err := io.Copy(io.Discard, t.checkedSnapshot(rpc, false).Reader); err != nil {
		rpc.Respond(nil, err)
		return true
	}
	responses := make(chan raft.RPCResponse, 1)
	commit := &raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term, Leader: request.Leader,
		PrevLogEntry: request.LastLogIndex, PrevLogTerm: request.LastLogTerm, LeaderCommitIndex: request.LastLogIndex} //nolint:forbidigo // a request field, not Raft.CommitIndex
	t.config.node.trimReplaced(commit)
	select {
	case t.consume <- raft.RPC{Command: commit, RespChan: responses}:
	case <-t.done:
		return true
	}
	select {
	case r := <-responses:
		response := &raft.InstallSnapshotResponse{}
		if appended, ok := r.Response.(*raft.AppendEntriesResponse); ok {
			response = &raft.InstallSnapshotResponse{RPCHeader: appended.RPCHeader, Term: appended.Term, Success: appended.Success}
		}
		rpc.Respond(response, r.Error)
	case <-t.done:
	}
	return true
}
