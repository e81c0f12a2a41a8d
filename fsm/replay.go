package fsm

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/store"
)

const replayBatch = 256

// Replay applies the log up to an index that the caller knows to be committed. Call it before Raft
// starts, because Raft applies nothing until it has a leader.
func (f *FSM) Replay(log raft.LogStore, committed uint64) error {
	snapshots, err := f.snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	applied := f.Position().Index
	if len(snapshots) > 0 { // it may end with entries that never reach the state, and that the log lacks
		applied = max(applied, snapshots[0].Index)
	}
	var batch []store.Entry
	for index := applied + 1; index <= committed; index++ {
		var l raft.Log
		if err := log.GetLog(index, &l); err != nil {
			return fmt.Errorf("%w (entry %d: %w)", ErrGap, index, err)
		}
		batch = append(batch, store.Entry{Index: l.Index, Term: l.Term, Data: l.Data, Skip: l.Type != raft.LogCommand})
		if len(batch) < replayBatch && index < committed {
			continue
		}
		if _, err := f.store.ApplyBatch(batch); err != nil {
			f.halt(err)
			return f.Err()
		}
		batch = batch[:0]
	}
	return nil
}
