package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// raftLogStore is the log as Raft sees it. It handles the cases in which what hashicorp/raft has
// cached about its log differs from what is stored.
type raftLogStore struct {
	raft.LogStore
	fatal     func(reason error)
	truncated atomic.Bool // Raft has deleted its last entries, and not yet stored their replacements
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
func (r *raftLogStore) DeleteRange(first, last uint64) error {
	end, err := r.LastIndex()
	switch {
	case err != nil || end == 0 || last == 0:
		return err
	case last < end:
		return r.LogStore.DeleteRange(first, last-1)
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
func (r *raftLogStore) StoreLogs(logs []*raft.Log) error {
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
