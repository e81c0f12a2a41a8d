package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/store"
)

// Options configure Start.
type Options struct {
	Dir       string             // of the state file; must exist
	Unclean   bool               // the machine has stopped while it was open: make it again
	Snapshots raft.SnapshotStore // this node's
	Log       raft.LogStore      // this node's; only its first and last index are read
	Archive   *archive.Dir       // nil = archive.Beside Dir
	Logger    *slog.Logger       // nil = slog.Default
	Stop      func(reason error) // called once; must not call Close; nil = Exit

	ReleaseReserve func() error // see store.Options
}

// Start opens the state and brings it to the point where Raft continues. Raft assumes that
// the index of the newest snapshot is applied, without asking the FSM. So Start restores this
// snapshot if the state is older, or was lost or damaged. It hides damaged snapshots from
// Raft (see FSM.Snapshots), and returns ErrGap if entries are missing between what remains.
//
// When Start returns nil, everything that it has restored is synced.
func Start(o Options) (*FSM, error) {
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.Stop == nil {
		o.Stop = Exit(o.Logger)
	}
	ctx, cancel := context.WithCancel(context.Background())
	f := &FSM{log: o.Logger, stop: o.Stop, cancel: cancel, verified: make(chan struct{}), idle: make(chan struct{})}
	var err error
	if f.store, err = open(o, f.halt); err != nil {
		cancel()
		return nil, fmt.Errorf("start state machine: %w", err)
	}
	if err := f.catchUp(o); err != nil {
		cancel()
		_ = f.store.Close() // err matters more
		return nil, fmt.Errorf("start state machine: %w", err)
	}
	go f.verify(ctx)
	return f, nil
}

// open opens the state file. It moves a damaged one away and makes an empty one, because
// snapshots and log contain everything.
func open(o Options, fatal func(error)) (*store.Store, error) {
	so := store.Options{Unclean: o.Unclean, Logger: o.Logger, Fatal: fatal, Archive: o.Archive, ReleaseReserve: o.ReleaseReserve}
	if o.Unclean {
		o.Logger.Warn("the machine stopped while the state file was open: making it again from snapshot and log")
	}
	s, err := store.Open(o.Dir, so)
	if !errors.Is(err, store.ErrDamaged) {
		return s, err
	}
	o.Logger.Error("the state file is damaged: set aside, making it again from snapshot and log", "err", err)
	if err := store.SetAside(o.Dir); err != nil {
		return nil, err
	}
	return store.Open(o.Dir, so)
}

// catchUp restores the newest valid snapshot if it is newer than the state, and verifies that
// the log continues from there.
func (f *FSM) catchUp(o Options) error {
	list, err := o.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	sound := &soundSnapshots{SnapshotStore: o.Snapshots, damaged: map[string]bool{}}
	f.snapshots = sound
	var base, top uint64 // Raft continues after base; top is the newest index of any snapshot
	for _, meta := range list {
		top = max(top, meta.Index)
		err := f.restoreFrom(o.Snapshots, meta)
		if err == nil {
			base = meta.Index
			break
		}
		if !errors.Is(err, snapshot.ErrDamaged) && !errors.Is(err, errUnreadable) {
			return fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
		}
		f.log.Error("snapshot cannot be used; trying the one before it", "id", meta.ID, "index", meta.Index, "err", err)
		sound.damaged[meta.ID] = true
	}
	if err := f.checkLog(o.Log, base, top); err != nil || base == top {
		return err
	}
	return checkWhole(o.Log, base)
}

var errUnreadable = errors.New("the snapshot cannot be opened")

// restoreFrom restores one snapshot, unless the state has all of it.
func (f *FSM) restoreFrom(snaps raft.SnapshotStore, meta *raft.SnapshotMeta) error {
	if f.store.Position().Index >= meta.Index {
		return nil // a snapshot contains nothing after its index
	}
	_, r, err := snaps.Open(meta.ID)
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	defer r.Close()
	h, replaced, err := f.store.Restore(r)
	if err != nil {
		return err
	}
	if replaced {
		f.log.Info("state restored from a snapshot", "id", meta.ID, "index", h.Index, "epoch", h.Epoch)
	}
	return nil
}

// checkLog verifies that the log has every entry that the state needs, and that the state has
// none that is missing from the log. Without the first, Raft would panic. Without the second,
// this node could vote against entries that it has acknowledged.
func (f *FSM) checkLog(log raft.LogStore, base, top uint64) error {
	first, err := log.FirstIndex()
	if err != nil {
		return fmt.Errorf("read first index of the log: %w", err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return fmt.Errorf("read last index of the log: %w", err)
	}
	index := f.store.Position().Index
	switch {
	case first > base+1:
		return fmt.Errorf("%w (the log begins at %d, the newest usable snapshot ends at %d)", ErrGap, first, base)
	case max(last, base) < top:
		return fmt.Errorf("%w (damaged snapshot at %d, the log ends at %d)", ErrGap, top, last)
	case max(last, base) < index:
		return fmt.Errorf("%w (the state is at %d, the log ends at %d)", ErrGap, index, last)
	}
	return nil
}

// checkWhole looks for every entry after base. There may be a gap in the log where a snapshot
// was installed, and if that snapshot is damaged, the entries are needed.
func checkWhole(log raft.LogStore, base uint64) error {
	last, err := log.LastIndex()
	if err != nil {
		return fmt.Errorf("read last index of the log: %w", err)
	}
	for i := base + 1; i <= last; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return fmt.Errorf("%w (entry %d: %w)", ErrGap, i, err)
		}
	}
	return nil
}

// soundSnapshots hides damaged snapshots, because Raft assumes that the newest one is
// applied, without reading it.
type soundSnapshots struct {
	raft.SnapshotStore
	damaged map[string]bool // not changed after Start
}

// List returns the valid snapshots, newest first.
func (s *soundSnapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	if err != nil {
		return nil, err
	}
	sound := all[:0]
	for _, meta := range all {
		if !s.damaged[meta.ID] {
			sound = append(sound, meta)
		}
	}
	return sound, nil
}
