package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
)

// A starting node has the leader resend the log from its last applied entry. The first request then
// ends before the entry that the node appended as a deposed leader.
func TestResendDoesNotCommitUnverifiedEntries(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := l.leader()
		l.write()
		time.Sleep(commitSyncEvery + pollInterval)
		restoreCommitIndex := saveFile(t, m.dir.CommitIndex())
		for range m.node.Load().raftConfig().MaxAppendEntries {
			if err := m.node.Load().raft.Barrier(0).Error(); err != nil {
				t.Fatal(err)
			}
		}
		l.network.isolate(m, true)
		uncommitted := l.joinToken()
		if _, err := m.propose(t.Context(), uncommitted); !errors.Is(err, ledger.ErrIndeterminate) {
			t.Fatalf("proposal without a quorum: %v", err)
		}
		later := l.rowAmong(l.others(m)...)
		m.cutPower()
		restoreCommitIndex()
		m.start()
		l.network.isolate(m, false)
		l.eventually("one of the two entries", func() bool { return m.has(later) || m.has(uncommitted.ID) })
		if m.has(uncommitted.ID) {
			t.Error("the node applied an entry that was never committed")
		}
	})
}
