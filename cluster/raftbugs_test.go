package cluster

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// delayedSnapshots delays a member's next snapshot after its state is pinned, as a large state would.
type delayedSnapshots struct {
	raft.SnapshotStore
	delay *atomic.Int64
}

func (s delayedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	time.Sleep(time.Duration(s.delay.Swap(0)))
	return s.SnapshotStore.Create(version, index, term, c, at, t)
}

// startSlowSnapshot returns the result of a snapshot that outlasts the leader's retry interval.
func (m *member) startSlowSnapshot() <-chan error {
	m.snapshotDelay.Store(int64(12 * time.Second))
	n, done := m.node.Load(), make(chan error, 1)
	go func() {
		err := n.Snapshot()
		m.snapshotDelay.Store(0)
		done <- err
	}()
	return done
}

// checkLastSnapshot fails if Raft's last snapshot is older than the one that the member has installed.
func (m *member) checkLastSnapshot() {
	m.lab.t.Helper()
	n := m.node.Load()
	last, err := strconv.ParseUint(n.raft.Stats()["last_snapshot_index"], 10, 64)
	if installed := n.snapshotBase().index; err != nil || last < installed {
		m.lab.t.Fatalf("%s has installed the snapshot at %d, but Raft's last one is at %d (%v)", m.name, installed, last, err)
	}
}

// tearVote performs the writes of a vote in the next term, except for the last, which names the
// candidate. It returns that term.
func (m *member) tearVote() (term uint64, err error) {
	n := m.node.Load()
	term = n.raft.CurrentTerm() + 1
	return term, errors.Join(n.logs.SetUint64(currentTermKey, term), n.logs.SetUint64(voteTermKey, term))
}

// checkDeniesEmptyLog fails if the member votes for a candidate that has no entries.
func (m *member) checkDeniesEmptyLog(candidate *member, term uint64) {
	m.lab.t.Helper()
	n, responses := m.node.Load(), make(chan raft.RPCResponse, 1)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(candidate.name)}
	n.transport.consume <- raft.RPC{RespChan: responses, Command: &raft.RequestVoteRequest{RPCHeader: header, Term: term, LeadershipTransfer: true}}
	if (<-responses).Response.(*raft.RequestVoteResponse).Granted {
		m.lab.t.Fatalf("%s votes for %s, whose log is empty", m.name, candidate.name)
	}
}

func TestOwnSnapshotEndsAfterInstall(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		slow, other := l.others(leader)[0], l.others(leader)[1]
		l.awaitRow(l.joinedRow(), l.all()...)
		l.network.isolate(slow, true)
		l.writeAndCompact(10, leader, other)
		done := slow.startSlowSnapshot()
		time.Sleep(time.Millisecond)
		l.network.heal()
		if err := <-done; err == nil {
			t.Error("the older snapshot was stored")
		}
		l.wantSnapshotInstalled(slow)
		slow.checkLastSnapshot()

		token := l.rowAmong(leader, other)
		l.awaitRow(token, slow)
		l.elect(slow, l.all()...)
		l.awaitRow(token, l.join())
		if err := slow.node.Load().Snapshot(); err != nil {
			t.Errorf("the next snapshot: %v", err)
		}
	})
}

func TestTornVote(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		voter := l.leader()
		former := l.others(voter)[0]
		l.elect(former, l.all()...)
		l.awaitRow(l.joinedRow(), voter)
		l.network.isolate(voter, true)
		term, err := voter.tearVote()
		if err != nil {
			t.Fatal(err)
		}
		voter.stop()
		voter.start()
		voter.checkDeniesEmptyLog(former, term)

		l.network.heal()
		l.awaitRow(l.joinedRow(), l.all()...)
	})
}
