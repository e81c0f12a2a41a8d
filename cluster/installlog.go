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
			return 0, nil // never delete what was applied; see Conflict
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

// raftLogStore is the log as Raft sees it.
type raftLogStore struct{ *LogStore }

// GetLog returns a placeholder of term 0 while the log is empty. Raft caches the end of its log, and
// does not update it at an install. If the deleted entries went past the snapshot, it would reject
// their replacements because it cannot read them (hashicorp/raft #697). A placeholder conflicts with
// every real entry, so Raft overwrites it. It has no digest, so no node would accept it.
func (r raftLogStore) GetLog(index uint64, l *raft.Log) error {
	err := r.LogStore.GetLog(index, l)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if last, lastErr := r.LastIndex(); lastErr != nil || last != 0 {
		return err
	}
	*l = raft.Log{Index: index}
	return nil
}

// DeleteRange keeps the last entry of a compaction, which may be the snapshot's last one if many
// uncommitted entries follow it. Without it, Raft could never accept their replacements.
func (r raftLogStore) DeleteRange(first, last uint64) error {
	end, err := r.LastIndex()
	if err != nil {
		return err
	}
	if 0 < last && last < end {
		last--
	}
	return r.LogStore.DeleteRange(first, last)
}

// snapshotBase returns the last entry of the snapshot that this node started with or installed
// since. The state contains it, but the log may not.
func (n *Node) snapshotBase() entryID { return *n.base.Load() }

// holdsEntry reports whether this node has a leader's entry, and therefore all entries before it.
func (n *Node) holdsEntry(id entryID) bool {
	var l raft.Log
	return n.Conflict() == nil && (id == n.snapshotBase() || n.logs.GetLog(id.index, &l) == nil && l.Term == id.term)
}

// continueSnapshot makes Raft skip its consistency check for a request that continues the snapshot.
// Raft looks for the previous entry in the log, so it would reject the request and be sent the same
// snapshot again. Call it after limitCommitIndex.
func (t *Transport) continueSnapshot(rpc raft.RPC) {
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && t.config.snapshotBase != nil && t.config.snapshotBase() == (entryID{r.PrevLogEntry, r.PrevLogTerm}) {
		r.PrevLogEntry, r.PrevLogTerm = 0, 0
	}
}

// skipSnapshot handles a snapshot whose last entry this node already has, and reports whether it did.
// Raft only learns that the entry is committed. An install would reset its membership to that of the
// snapshot, although later entries of the log may have changed it.
func (t *Transport) skipSnapshot(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok || t.config.holdsEntry == nil || !t.config.holdsEntry(entryID{request.LastLogIndex, request.LastLogTerm}) {
		return false
	}
	if _, err := io.Copy(io.Discard, t.checkedSnapshot(rpc).Reader); err != nil {
		rpc.Respond(nil, err)
		return true
	}
	responses := make(chan raft.RPCResponse, 1)
	commit := raft.RPC{RespChan: responses, Command: &raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term, Leader: request.Leader,
		PrevLogEntry: request.LastLogIndex, PrevLogTerm: request.LastLogTerm, LeaderCommitIndex: request.LastLogIndex}}
	t.continueSnapshot(commit)
	select {
	case t.consume <- commit:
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
