package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/fault"
)

// maxFailedInstalls is how many snapshots in a row may fail to be restored.
const maxFailedInstalls = 3

// ErrStuck is the reason when watchedFSM stops the node.
var ErrStuck = errors.New("this node is sent one snapshot after another and gets to apply nothing")

// watchedFSM is the state machine that Raft gets. It stops a node that cannot restore the leader's
// snapshots, because the leader would resend them forever.
//
// raft calls a state machine from one goroutine, which owns failures.
type watchedFSM struct {
	*fsm.FSM
	fatal    func(reason error)
	drop     func(why string) // gives up the lease
	failures int
}

var _ raft.BatchingFSM = (*watchedFSM)(nil)

// ApplyBatch notices progress: Raft only applies entries after the newest snapshot.
func (w *watchedFSM) ApplyBatch(logs []*raft.Log) []any {
	fault.Reached(fault.ApplyBatch)
	w.failures = 0
	return w.FSM.ApplyBatch(logs)
}

// Apply is what Raft would call without ApplyBatch.
func (w *watchedFSM) Apply(l *raft.Log) any { return w.ApplyBatch([]*raft.Log{l})[0] }

// Restore counts the snapshots that cannot be restored. The lease belongs to the state that the
// snapshot replaces, so it is dropped before and after the restore.
func (w *watchedFSM) Restore(r io.ReadCloser) error {
	fault.Reached(fault.SnapshotAsked)
	const why = "its state is being replaced by a snapshot"
	w.drop(why)
	err := w.FSM.Restore(r)
	w.drop(why)
	if err == nil {
		w.failures = 0
		return nil
	}
	if w.failures++; w.failures > maxFailedInstalls {
		err = fmt.Errorf("%w (%d installs, the last: %w). Fix that cause and start the node, or run: chancery node rebuild", ErrStuck, w.failures, err)
		w.fatal(err)
	}
	return err
}
