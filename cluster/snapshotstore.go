package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/disk"
)

// snapshotStore is Raft's store, but removes a failed snapshot. Raft would leave the
// partial file, so that each attempt fills the disk further.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir string
}

func openSnapshots(dir string, logger hclog.Logger) (*snapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, logger)
	if err != nil {
		return nil, fmt.Errorf("open the snapshots: %w", err)
	}
	return &snapshotStore{files, dir}, nil
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, c, at, t)
	if err != nil {
		return nil, errors.Join(err, disk.DropUnfinished(s.dir, fmt.Sprintf("%d-%d-", term, index)))
	}
	return &snapshotSink{sink, s.dir}, nil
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
	dir string
}

// Close implements raft.SnapshotSink.
func (s *snapshotSink) Close() error {
	err := s.SnapshotSink.Close()
	if err != nil {
		err = errors.Join(err, disk.DropUnfinished(s.dir, s.ID()))
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	return errors.Join(s.SnapshotSink.Cancel(), disk.DropUnfinished(s.dir, s.ID()))
}
