package cluster

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

var errSnapshotSuperseded = errors.New("a newer snapshot from the leader was installed meanwhile")

// orderedFSM keeps a node's own snapshot from finishing after the install of a newer one. Raft would
// move its last snapshot back, and as leader send the same snapshot forever (raft #248).
type orderedFSM struct {
	raft.BatchingFSM

	// finishing is held from the Close of an own snapshot until Raft has recorded and released it. A
	// mutex would stall synctest's clock.
	finishing chan struct{}
	restores  uint64 // written by Raft's FSM goroutine while it holds finishing
}

func newOrderedFSM(f raft.BatchingFSM) *orderedFSM {
	return &orderedFSM{BatchingFSM: f, finishing: make(chan struct{}, 1)}
}

// Restore implements raft.FSM. It waits for an own snapshot that is finishing, and supersedes one that
// is still being written.
func (f *orderedFSM) Restore(r io.ReadCloser) error {
	f.finishing <- struct{}{}
	f.restores++
	<-f.finishing
	return f.BatchingFSM.Restore(r)
}

// Snapshot implements raft.FSM.
func (f *orderedFSM) Snapshot() (raft.FSMSnapshot, error) {
	s, err := f.BatchingFSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return &orderedSnapshot{FSMSnapshot: s, fsm: f, restores: f.restores}, nil
}

type orderedSnapshot struct {
	raft.FSMSnapshot
	fsm       *orderedFSM
	restores  uint64 // when the state was pinned
	finishing bool   // it holds fsm.finishing
}

// Persist implements raft.FSMSnapshot. The wrapped snapshot closes the sink.
func (s *orderedSnapshot) Persist(sink raft.SnapshotSink) error {
	return s.FSMSnapshot.Persist(orderedSink{sink, s})
}

// Release implements raft.FSMSnapshot.
func (s *orderedSnapshot) Release() {
	s.FSMSnapshot.Release()
	if s.finishing {
		<-s.fsm.finishing
	}
}

type orderedSink struct {
	raft.SnapshotSink
	snapshot *orderedSnapshot
}

// Close implements raft.SnapshotSink. Raft cancels the sink if it fails.
func (o orderedSink) Close() error {
	s := o.snapshot
	s.fsm.finishing <- struct{}{}
	s.finishing = true
	if s.fsm.restores != s.restores {
		return errSnapshotSuperseded
	}
	return o.SnapshotSink.Close()
}
