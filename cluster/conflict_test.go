package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
)

// loseRevocation revokes the principal "former" on two nodes, rolls one of them back, and lets it
// form a quorum with the third. It returns the stopped node that has the revocation. The lost
// history has the given number of elections.
func loseRevocation(l *lab, elections int) (witness *member) {
	l.addAuditor("former")
	witness = l.leader()
	old, away := l.others(witness)[0], l.others(witness)[1]
	l.awaitRow(l.joinedRow(), l.all()...)
	old.stop()
	putBack := old.copyAside()
	old.start()
	away.stop()
	for range elections {
		leader := l.leader()
		l.handOver(leader, l.others(leader, away)...)
	}
	l.must(&command.RevokePrincipal{Name: "former"})
	l.awaitRow(l.joinedRow(), witness)
	witness.crash()
	old.crash()
	putBack()
	old.start()
	away.start()
	l.awaitRow(l.joinedRow(), old, away)
	return witness
}

func TestAppliedEntriesAreNeverTruncated(t *testing.T) {
	for elections, name := range []string{"older term", "same term", "newer term"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := newCluster(t, 3)
				m := loseRevocation(l, elections)
				others := l.others(m)
				m.start()
				l.eventually("a conflict on the witness only", func() bool {
					return m.node.Load().Conflict() != nil && !slices.ContainsFunc(others, func(o *member) bool { return o.node.Load().Conflict() != nil })
				})
				for range 10 {
					l.writeAmong(others...)
				}
				leader := l.leaderOf(others...)
				l.handOver(leader, l.others(m, leader)...)
				m.cutPower()
				m.start()
				time.Sleep(15 * l.timeout)

				n := m.node.Load()
				c := n.Conflict()
				if c == nil || c.Count != 1 || !strings.Contains(c.Withdrawals[0], "former") || !m.revoked("former") || n.View().Position().Index > c.Applied {
					t.Fatalf("conflict = %+v at entry %d, revoked = %v", c, n.View().Position().Index, m.revoked("former"))
				}
				if _, err := m.read(ledger.Freshness{}); !errors.Is(err, ledger.ErrStale) || n.Usable(n.View()) == nil || n.CheckCaughtUp() == nil {
					t.Errorf("read: %v; lease: %v; readiness: %v", err, n.Usable(n.View()), n.CheckCaughtUp())
				}
			})
		})
	}
}

// The witness rejects the leader's Raft RPCs, so Raft cannot tell it who leads.
func TestOnlyLeaderMarksReapplied(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := loseRevocation(l, 0)
		m.start()
		n, leader := m.node.Load(), l.leaderOf(l.others(m)...)
		l.eventually("a conflict and no leader", func() bool { return n.Conflict() != nil && n.Leadership().Leader == "" })
		if err := n.HandleMarkReapplied(l.others(m, leader)[0].id); !errors.Is(err, errSender) || n.Conflict().Reapplied {
			t.Errorf("from a follower: got %v, %+v", err, n.Conflict())
		}
		for range 4 * rejectTimeouts {
			if err := n.HandleMarkReapplied(leader.id); err != nil || !n.Conflict().Reapplied {
				t.Fatalf("from the leader: got %v, %+v", err, n.Conflict())
			}
			time.Sleep(l.timeout / 2)
		}
	})
}

// Raft sees no difference if the other history has the same term at the witness's last entry.
func TestConflictHiddenBehindEqualTerms(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := loseRevocation(l, 1)
		for range 20 {
			l.write()
		}
		leader := l.leader()
		l.handOver(leader, l.others(m, leader)...)
		m.start()
		l.eventually("a conflict that names the revocation", func() bool {
			c := m.node.Load().Conflict()
			return c != nil && c.Count == 1
		})
	})
}

func TestSnapshotWithoutAppliedEntriesIsAConflict(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := loseRevocation(l, 0)
		for range 10 {
			l.write()
		}
		leader := l.leader().node.Load()
		config := leader.raft.ReloadableConfig()
		config.TrailingLogs = 1
		if err := errors.Join(leader.raft.ReloadConfig(config), leader.Snapshot()); err != nil {
			t.Fatal(err)
		}
		m.start()
		l.eventually("a conflict", func() bool { return m.node.Load().Conflict() != nil })
		if !m.revoked("former") {
			t.Error("the revocation is missing")
		}
	})
}

func TestConflictEndsWhenLeaderHasTheEntries(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		followers := l.others(l.leader())
		token, index := l.write()
		l.awaitRow(token, followers...)
		n := followers[0].node.Load()
		term := n.raft.CurrentTerm()
		entry := &raft.Log{Index: index, Term: term, Type: raft.LogNoop}
		setDigest(entry)
		req := &raft.AppendEntriesRequest{RPCHeader: followers[1].rpcHeader(), Term: term - 1, PrevLogEntry: index - 1, PrevLogTerm: term, Entries: []*raft.Log{entry}}
		if _, err := n.checkEntries(req); err != nil || n.Conflict() != nil {
			t.Fatalf("request of a deposed leader: %v", err)
		}
		req.Term = term
		synctest.Wait() // no request of the real leader is in flight
		if _, err := n.checkEntries(req); n.Conflict() == nil {
			t.Fatalf("no conflict: %v", err)
		}
		l.awaitRow(l.joinedRow(), followers...)
		if c, err := ReadConflict(n.Dir); c != nil || err != nil || n.Conflict() != nil {
			t.Errorf("the conflict remains: %+v, %v", c, err)
		}
	})
}
