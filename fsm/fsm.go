// Package fsm connects hashicorp/raft with the replicated state: decode, apply, notify,
// snapshot, restore. The rules are in fsm/state, the file in fsm/store, and the format of
// snapshots in fsm/snapshot.
//
// How a node uses it:
//
//	f, err := fsm.Start(fsm.Options{Dir: disk.State(), Unclean: disk.Unclean(),
//		Snapshots: files, Log: logs, Logger: log})
//	// the state file is now durable enough: disk.Rebuilt()
//	conf.NoSnapshotRestoreOnStart = true       // Start has restored it if necessary
//	conf.SnapshotThreshold = math.MaxUint64    // snapshots are made when f.SnapshotDue()
//	r, err := raft.NewRaft(conf, f, logs, stable, f.Snapshots(), transport)
//	...
//	r.Shutdown().Error()
//	f.Close()
//
// Raft's Apply future returns a state.Outcome. After the FSM has stopped it returns an
// error, and it is unknown whether the entry was applied (ledger.ErrIndeterminate). View,
// Position and Changed are those of the store. Everywhere in Chancery, "applied" means what
// they show, and never raft.AppliedIndex.
//
// Concurrency: Raft calls Apply, ApplyBatch, Snapshot and Restore from one goroutine, and
// Persist and Release from another. Everything else may be called from any goroutine. One
// goroutine verifies the whole state file once after Start, and another one of the store
// syncs it.
//
// Failure: the FSM stops after corruption, divergence, a changed file or a failed write. It
// reports the reason once to Options.Stop, which does not return in a server, and applies no
// further entries.
package fsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
)

// Errors of this package.
var (
	// ErrStopped is returned after the FSM has stopped, also to Raft.
	ErrStopped = errors.New("the state machine has stopped")
	// ErrReplaying is returned by Snapshot while Raft repeats entries that were applied
	// before. The state is then newer than the index that Raft would give the snapshot.
	ErrReplaying = errors.New("entries that were applied before are being replayed: no snapshot now")
	// ErrGap is returned by Start if entries are missing between state, snapshots and log.
	ErrGap = errors.New("the Raft log does not join up with the state: run: chancery node rebuild")
)

// FSM is the state machine of one node, for Raft.
type FSM struct {
	store     *store.Store
	snapshots raft.SnapshotStore
	log       *slog.Logger

	seen atomic.Uint64 // highest index that Raft has passed since Start
	own  proposedEntries

	stop    func(error)
	once    sync.Once
	stopped atomic.Pointer[error]

	cancel   context.CancelFunc // of the verification
	verified chan struct{}      // closed after its success
	idle     chan struct{}      // closed after its end
}

var _ raft.BatchingFSM = (*FSM)(nil)

// Apply applies one entry.
func (f *FSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries in one transaction. It returns a state.Outcome for each command,
// and nil for other kinds of entries and for those that were applied before a restart. If the
// FSM has stopped, it returns an error for each.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	if err := f.Err(); err != nil {
		return fill(out, err)
	}
	entries := make([]store.Entry, len(logs))
	for i, l := range logs {
		entries[i] = store.Entry{Index: l.Index, Term: l.Term, Data: l.Data, Skip: l.Type != raft.LogCommand}
		if !entries[i].Skip {
			entries[i].Command = f.own.take(l.Data)
		}
	}
	outcomes, err := f.store.ApplyBatch(entries)
	if err != nil {
		f.halt(err)
		return fill(out, f.Err())
	}
	for i, o := range outcomes {
		if o.Index != 0 {
			out[i] = o
		}
	}
	f.seen.Store(logs[len(logs)-1].Index)
	return out
}

func fill(out []any, err error) []any {
	for i := range out {
		out[i] = err
	}
	return out
}

// halt stops the FSM, once. In a server the hook ends the process.
func (f *FSM) halt(reason error) {
	f.once.Do(func() {
		err := fmt.Errorf("%w: %w", ErrStopped, reason)
		f.stopped.Store(&err)
		f.cancel()
		f.stop(reason)
	})
}

// Err returns why the FSM has stopped, nil while it works.
func (f *FSM) Err() error {
	if err := f.stopped.Load(); err != nil {
		return *err
	}
	return nil
}

// View returns the newest published state. It never blocks.
func (f *FSM) View() *state.View { return f.store.View() }

// Position of the newest published state.
func (f *FSM) Position() state.Position { return f.store.Position() }

// Digest returns the state digest and its position.
func (f *FSM) Digest() (state.Position, [32]byte) { return f.store.Digest() }

// Changed returns a channel that is closed after a state newer than index was published. It
// may be closed earlier, so look at the View again.
func (f *FSM) Changed(index uint64) <-chan struct{} { return f.store.Changed(index) }

// Generation returns a number that grows with each restore that replaces the state. Rights
// that depend on the state, such as a lease, are given up by cluster's watchedFSM.
func (f *FSM) Generation() uint64 { return f.store.Generation() }

// Snapshots returns the store for Raft: that of Options, without the snapshots that Start
// found damaged.
func (f *FSM) Snapshots() raft.SnapshotStore { return f.snapshots }

// Replaying reports whether Raft is still returning entries from before a restart. Snapshot
// is refused until then. (Raft returns ErrReplaying only as text.)
func (f *FSM) Replaying() bool { return f.seen.Load() < f.store.Position().Index }

// SnapshotDue reports whether the entries since the newest snapshot amount to 64 MiB and to half of
// that snapshot. The state's current size would not do, because it can grow faster than the log.
func (f *FSM) SnapshotDue() bool {
	if !f.store.SnapshotDue() {
		return false
	}
	sizes, sizesErr := f.store.Sizes()
	list, err := f.snapshots.List()
	return sizesErr == nil && (err != nil || len(list) == 0 || sizes.AppliedBytes >= list[0].Size/2)
}

// Sizes of the state file.
func (f *FSM) Sizes() (store.Sizes, error) { return f.store.Sizes() }

// Verified returns a channel that is closed once the whole state file was read and verified
// after Start. A node gets no lease before.
func (f *FSM) Verified() <-chan struct{} { return f.verified }

// verify runs in the background.
func (f *FSM) verify(ctx context.Context) {
	defer close(f.idle)
	at, err := f.store.Scan(ctx)
	switch {
	case err == nil:
		f.log.Info("state verified", "index", at.Index, "log_size", at.LogSize)
		close(f.verified)
	case ctx.Err() == nil && !errors.Is(err, store.ErrClosed):
		f.halt(err)
	}
}

// Close stops the verification, and syncs and closes the state file. Shut Raft down before.
func (f *FSM) Close() error {
	f.cancel()
	<-f.idle
	return f.store.Close()
}
