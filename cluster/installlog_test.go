package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// strand isolates the leader, and has it store writes that it cannot commit. It returns their tokens.
func (l *lab) strand(leader *member, writes int) (lost []string) {
	l.network.isolate(leader, true)
	ctx, cancel := context.WithTimeout(l.t.Context(), 5*time.Second)
	defer cancel()
	var proposals sync.WaitGroup
	defer proposals.Wait()
	for range writes {
		c := l.joinToken()
		lost = append(lost, c.ID)
		proposals.Go(func() {
			if _, err := leader.propose(ctx, c); !errors.Is(err, ledger.ErrIndeterminate) {
				l.t.Errorf("a write without a quorum: %v", err)
			}
		})
	}
	return lost
}

// writeAndCompact commits writes among the members, which then delete nearly all of their logs.
func (l *lab) writeAndCompact(writes int, members ...*member) {
	l.t.Helper()
	for range writes {
		token, _ := l.writeAmong(members...)
		l.awaitRow(token, members...)
	}
	for _, m := range members {
		m.compact()
	}
}

func TestDeposedLeaderCatchesUpBySnapshot(t *testing.T) {
	const committed = 8 // writes; the next leader also adds a no-op and a barrier
	for name, tail := range map[string]int{"tail before the snapshot": 4, "tail up to the snapshot": committed + 2, "tail past the snapshot": 30} {
		for _, crashAt := range append([]string{""}, installCrashPoints...) {
			t.Run(fmt.Sprintf("%s/crash at %q", name, crashAt), func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					l := newLab(t)
					l.maxAppendEntries = 1 // so that a request can end inside the tail
					l.grow(3)
					deposed := l.leader()
					rest, server := l.others(deposed), deposed.node.Load().serverID
					lost := l.strand(deposed, tail)
					l.writeAndCompact(committed, rest...)
					if crashAt != "" {
						deposed.crashAt.Store(&crashAt)
						l.network.heal()
						l.eventually("the crash", deposed.crashed.Load)
						deposed.restoreCrashImage()
						deposed.start()
					}
					l.network.heal()
					token, _ := l.writeAmong(rest...)
					l.awaitRow(token, deposed)
					if n := deposed.node.Load(); n.serverID != server || !n.hasVote() || deposed.why() != nil {
						t.Fatalf("the deposed leader lost its vote: %v", deposed.why())
					}

					l.elect(deposed, l.all()...)
					joined := l.join()
					l.awaitFresh(joined)
					if slices.ContainsFunc(lost, joined.has) || !joined.has(token) || joined.node.Load().Conflict() != nil {
						t.Errorf("the new node applied an entry that was never committed; conflict: %+v", joined.node.Load().Conflict())
					}
				})
			})
		}
	}
}

func TestDeposedLeaderCatchesUpAfterOwnSnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		deposed := l.leader()
		l.write()
		l.strand(deposed, 10)
		deposed.compact() // the entries that Raft keeps are all uncommitted
		token, _ := l.writeAmong(l.others(deposed)...)
		l.network.heal()
		l.awaitRow(token, deposed)
	})
}

// Each rejected request moves the leader one entry back, here to before the follower's snapshot.
func TestCatchUpAfterFullDisk(t *testing.T) {
	for _, olderSnapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("the leader has an older snapshot: ", olderSnapshot), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := newCluster(t, 3)
				first := l.leader()
				follower, next := l.others(first)[0], l.others(first)[1]
				follower.stop()
				if olderSnapshot {
					l.writeAndCompact(5, first, next)
				}
				l.writeAndCompact(2, first)
				follower.start()
				l.awaitFresh(follower)
				l.elect(next, l.all()...)
				l.awaitFresh(follower)
				base := follower.node.Load().snapshotBase()

				follower.diskFull.Store(true)
				l.writeAmong(next)
				time.Sleep(3 * time.Second)
				follower.diskFull.Store(false)
				token, _ := l.writeAmong(next)
				l.awaitRow(token, follower)
				if now := follower.node.Load().snapshotBase(); now != base {
					t.Errorf("the follower replaced its snapshot at %v with one at %v", base, now)
				}
			})
		})
	}
}

// After a disk rollback, the other voters have a shorter history with the same events.
func TestOlderSnapshotDoesNotReplaceAppliedEntries(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		l.addAuditor("former")
		witness := l.leader()
		rolledBack, away := l.others(witness)[0], l.others(witness)[1]
		l.awaitRow(l.joinedRow(), l.all()...)
		rolledBack.stop()
		putBack := rolledBack.copyAside()
		rolledBack.start()
		away.stop()
		for range 20 {
			l.mustAmong(&command.MarkCheckpoint{}, witness, rolledBack)
		}
		l.must(&command.RevokePrincipal{Name: "former"})
		witness.crash()
		rolledBack.crash()
		putBack()
		rolledBack.start()
		away.start()
		for range 6 {
			l.awaitIndex(l.mustAmong(&command.MarkCheckpoint{}, rolledBack, away).Index, rolledBack, away)
		}
		rolledBack.compact()
		away.compact()

		witness.start()
		l.eventually("a conflict", func() bool { return witness.node.Load().Conflict() != nil })
		if c := witness.node.Load().Conflict(); c.Count != 1 {
			t.Errorf("the conflict does not name the revocation: %+v", c)
		}
		witness.cutPower()
		witness.start()
		if !witness.revoked("former") {
			t.Error("the revocation is lost")
		}
	})
}

// installAtBarrier returns a follower whose log is empty. Its snapshot ends with a barrier, so its state
// is at an earlier index.
func installAtBarrier(t *testing.T) (*lab, *member) {
	l := newCluster(t, 3)
	leader := l.leader()
	follower, next := l.others(leader)[0], l.others(leader)[1]
	follower.stop()
	for range 5 {
		l.writeAmong(leader, next)
	}
	l.handOver(leader, next)
	next.compact()
	follower.start()
	l.awaitFresh(follower)
	if n := follower.node.Load(); n.snapshotBase().index <= n.fsm.Position().Index {
		t.Fatalf("the snapshot ends at %d, and the state at %d", n.snapshotBase().index, n.fsm.Position().Index)
	}
	return l, follower
}

func TestPowerCutAfterSnapshotAtBarrier(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, m := installAtBarrier(t)
		token, _ := l.write()
		l.awaitRow(token, m)
		m.crash()
		m.markPowerLoss()
		l.network.isolate(m, true)
		m.start()
		if !m.has(token) {
			t.Error("a committed write is missing")
		}
	})
}

func TestReadAfterSnapshotAtBarrier(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, m := installAtBarrier(t)
		l.elect(m, l.all()...)
		if _, err := m.read(linearizable); err != nil {
			t.Error(err)
		}
	})
}

func TestRecoverAfterSnapshotAtBarrier(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, m := installAtBarrier(t)
		var gone []lifecycle.NodeID
		m.crash()
		for _, other := range l.others(m) {
			gone = append(gone, other.id)
			other.crash()
		}
		m.beginEpoch(&command.BeginEpoch{Gone: gone}, nil)
		m.start()
		if epoch := l.leaderOf(m).node.Load().View().Position().Epoch; epoch != 2 {
			t.Errorf("epoch %d, want 2", epoch)
		}
	})
}

func TestDiscardReplaced(t *testing.T) {
	base := entryID{index: 5, term: 2}
	for name, test := range map[string]struct {
		terms   []uint64 // of the entries from 1 on; 0 is a gap
		applied uint64
		want    []uint64 // the remaining indexes
		wantErr bool
	}{
		"continuous log":                     {[]uint64{1, 1, 2, 2, 2, 2}, 5, []uint64{1, 2, 3, 4, 5, 6}, false},
		"short log":                          {[]uint64{1, 1, 1}, 5, nil, false},
		"conflicting tail":                   {[]uint64{1, 1, 1, 1, 1, 1, 1}, 5, nil, false},
		"conflicting, but applied":           {[]uint64{1, 1, 1, 1, 1, 1}, 6, []uint64{1, 2, 3, 4, 5, 6}, true},
		"install of an earlier release":      {[]uint64{1, 1, 0, 0, 0, 2, 2}, 7, []uint64{6, 7}, false},
		"own snapshot after such an install": {[]uint64{1, 1, 0, 2, 2, 2}, 6, []uint64{4, 5, 6}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := OpenLogStore(filepath.Join(t.TempDir(), "log.db"), LogStoreOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			var entries []*raft.Log
			for i, term := range test.terms {
				if term != 0 {
					entries = append(entries, &raft.Log{Index: uint64(i + 1), Term: term})
				}
			}
			if err := s.StoreLogs(entries); err != nil {
				t.Fatal(err)
			}
			if err := s.discardReplaced(base, test.applied); (err != nil) != test.wantErr {
				t.Fatalf("got error %v", err)
			}
			var got []uint64
			for _, e := range entries {
				if s.GetLog(e.Index, new(raft.Log)) == nil {
					got = append(got, e.Index)
				}
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("entries %v remain, want %v", got, test.want)
			}
		})
	}
}
