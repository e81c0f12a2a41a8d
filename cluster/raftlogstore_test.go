package cluster

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// restartWithFreeDisk waits until a member has stopped because of its full disk, and restarts it.
func (m *member) restartWithFreeDisk() {
	m.lab.t.Helper()
	m.lab.eventually(m.name+" stops", func() bool { return errors.Is(m.why(), errDisk) })
	m.stop()
	m.diskFull.Store(false)
	m.start()
}

func TestFullDiskAfterTruncationStopsTheNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		deposed := l.leader()
		l.strand(deposed, 10)
		token, _ := l.writeAmong(l.others(deposed)...)
		deposed.diskFull.Store(true)
		l.network.heal()
		deposed.restartWithFreeDisk()
		l.awaitRow(token, deposed)
	})
}

func TestFullDiskAtMembershipChangeStopsOnlyTheLeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		replica, leader := l.join(), l.leader()
		l.awaitFresh(replica)
		leader.diskFull.Store(true)
		if err := leader.node.Load().AddVoter(t.Context(), string(replica.node.Load().serverID), replica.name); err == nil {
			t.Fatal("promoted a node without a log entry")
		}
		leader.restartWithFreeDisk()
		if voters := leader.node.Load().voters(); len(voters) != 3 {
			t.Errorf("the former leader knows %d voters, want 3", len(voters))
		}

		follower := l.others(l.leader(), replica)[0]
		l.awaitFresh(l.all()...)
		follower.diskFull.Store(true)
		l.promote(replica)
		time.Sleep(l.timeout)
		if err := follower.why(); err != nil {
			t.Errorf("a follower stopped: %v", err)
		}
	})
}

// undeletableLog is a log on a disk that is too full even for a deletion.
type undeletableLog struct{ *raft.InmemStore }

func (undeletableLog) DeleteRange(uint64, uint64) error { return syscall.ENOSPC }

// A restart would not help, and the node would stop again at the same request.
func TestFailedTruncationDoesNotStopTheNode(t *testing.T) {
	s := &raftLogStore{LogStore: undeletableLog{raft.NewInmemStore()}, fatal: func(reason error) { t.Errorf("stopped: %v", reason) },
		committed: func() (uint64, error) { return 0, nil }, base: func() entryID { return entryID{} }}
	if err := s.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(2, 2); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}
