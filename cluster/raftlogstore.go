package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

var errCommitted = errors.New("a committed entry is never replaced")

// raftLogStore is the log as Raft sees it. It handles the cases in which what hashicorp/raft has
// cached about its log differs from what is stored.
type raftLogStore struct {
	raft.LogStore
	fatal     func(reason error)
	committed func() (uint64, error) // see Node.queuedCommand
	base      func() entryID         // see Node.snapshotBase
	truncated atomic.Bool            // Raft has deleted its last entries, and not yet stored their replacements
}

// GetLog returns a placeholder of term 0 while the log is empty. Raft caches the end of its log, and
// does not update it at an install. If the deleted entries went past the snapshot, it would reject
// their replacements because it cannot read them (hashicorp/raft #697). A placeholder conflicts with
// every real entry, so Raft overwrites it. It has no digest, so no node would accept it.
func (r *raftLogStore) GetLog(index uint64, l *raft.Log) error {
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

// DeleteRange compacts or truncates the log. A compaction keeps its last entry, which is the snapshot's
// last one if many uncommitted entries follow it. Raft needs that entry to accept their replacements.
//
// A truncation never deletes a committed command. checkEntries protects only those that have been
// applied, and a leader can send its next request before the state has caught up.
func (r *raftLogStore) DeleteRange(first, last uint64) error {
	end, err := r.LastIndex()
	switch {
	case err != nil || end == 0 || last == 0:
		return err
	case last < end:
		return r.LogStore.DeleteRange(first, last-1)
	}
	if committed, err := r.committed(); err != nil || first <= committed {
		return errors.Join(fmt.Errorf("truncate the raft log at entry %d: %w", first, errCommitted), err)
	}
	err = r.LogStore.DeleteRange(first, last)
	if now, lastErr := r.LastIndex(); lastErr == nil && now == end {
		return err // nothing was deleted, so Raft's cache is still right
	}
	r.truncated.Store(true)
	return r.stopOn(err)
}

// StoreLogs stops the node if a full disk rejects a write that Raft treats as done. After a truncation,
// Raft would still claim the deleted entries in elections. A leader would use a membership that is in
// no log. A restart reads both from the disk again.
//
// It rejects entries that the snapshot covers. If they contradicted it, the node could not start again.
func (r *raftLogStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 && logs[0].Index <= r.base().index {
		return fmt.Errorf("store entry %d: %w", logs[0].Index, errCommitted)
	}
	ownMembership := len(logs) > 0 && logs[0].Type == raft.LogConfiguration && len(logs[0].Extensions) == 0 // received entries have a digest
	err := r.LogStore.StoreLogs(logs)
	if r.truncated.Swap(false) || ownMembership {
		return r.stopOn(err)
	}
	return err
}

func (r *raftLogStore) stopOn(err error) error {
	if err != nil {
		r.fatal(fmt.Errorf("write the raft log: %w: %w", err, errDisk))
	}
	return err
}
