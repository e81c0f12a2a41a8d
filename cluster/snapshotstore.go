package cluster

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/disk"
)

// snapshotStore is Raft's store, but removes a failed snapshot. Raft would leave the
// partial file, so that each attempt fills the disk further.
//
// It is also safe for concurrent writers: a snapshotJob and an install can be at the same entry.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir string

	busy    chan struct{} // held while a snapshot is created or closed; a mutex would stall synctest's clock
	created int64         // when the last Create ended, in unix milliseconds
}

func openSnapshots(dir string, logger hclog.Logger) (*snapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, logger)
	if err != nil {
		return nil, fmt.Errorf("open the snapshots: %w", err)
	}
	return &snapshotStore{FileSnapshotStore: files, dir: dir, busy: make(chan struct{}, 1)}, nil
}

func (s *snapshotStore) lock()   { s.busy <- struct{}{} }
func (s *snapshotStore) unlock() { <-s.busy }

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.lock()
	defer s.unlock()
	// Raft names the directory after the term, the index and the current millisecond, and reuses one that exists.
	if time.Now().UnixMilli() == s.created {
		time.Sleep(time.Millisecond)
	}
	sink, err := s.FileSnapshotStore.Create(version, index, term, c, at, t)
	s.created = time.Now().UnixMilli()
	if err != nil {
		return nil, errors.Join(err, disk.DropUnfinished(s.dir, fmt.Sprintf("%d-%d-", term, index)))
	}
	return &snapshotSink{sink, s}, nil
}

// snapshotReader tells Restore which snapshot Raft is installing.
type snapshotReader struct {
	io.ReadCloser
	last entryID
}

// Open implements raft.SnapshotStore.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, snapshotReader{r, entryID{meta.Index, meta.Term}}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	store *snapshotStore
}

// Close implements raft.SnapshotSink. It holds the lock because a failed Create removes every
// unfinished snapshot at its entry, and a partly removed one must not be renamed into place.
func (s *snapshotSink) Close() error {
	s.store.lock()
	defer s.store.unlock()
	err := s.SnapshotSink.Close()
	if err != nil {
		err = errors.Join(err, disk.DropUnfinished(s.store.dir, s.ID()))
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	return errors.Join(s.SnapshotSink.Cancel(), disk.DropUnfinished(s.store.dir, s.ID()))
}
