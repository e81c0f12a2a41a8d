package cluster

import (
	"errors"
	"testing"
)

// TestFollowersHearOfALoneCommit: raft would tell the followers of a commit with the next
// entry, or after a CommitTimeout, which here is longer than the test waits.
func TestFollowersHearOfALoneCommit(t *testing.T) { simulate(t, testFollowersHearOfALoneCommit) }

func testFollowersHearOfALoneCommit(t *testing.T) {
	l := newLab(t)
	l.grow(3)
	l.commit = 2 * patience
	l.restart()
	leader := l.leader()
	l.eventually("an entry that all have before another follows it", func() bool {
		token, index := l.write()
		l.awaitRow(token, l.all()...)
		last, err := leader.node.Load().logs.LastIndex()
		return err == nil && last == index
	})
}

// Barriers do not advance the state, so a snapshot can replace entries after its last command.
func TestReadAfterSnapshotOfBarriers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 1)
		n := l.leader().node.Load()
		l.write()
		for range 5 {
			if err := n.raft.Barrier(0).Error(); err != nil {
				t.Fatal(err)
			}
		}
		config := n.raft.ReloadableConfig()
		config.TrailingLogs = 1
		if err := errors.Join(n.raft.ReloadConfig(config), n.Snapshot()); err != nil {
			t.Fatal(err)
		}
		applied := n.fsm.Position().Index
		if first := n.logs.firstEntry().index; first <= applied+1 {
			t.Fatalf("the log begins at %d, and the state is at %d: want a gap", first, applied)
		}
		if index, err := n.committedCommand(); index != applied || err != nil {
			t.Errorf("got %d, %v, want %d", index, err, applied)
		}
	})
}
