package cluster

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newOldCluster returns three voters that serve format 3, as the first release did.
func newOldCluster(t *testing.T) *lab {
	t.Helper()
	l := newLab(t)
	l.format = 3
	l.grow(3)
	for _, m := range l.all() {
		row := l.leader().node.Load().View().Node(m.id)
		l.must(&command.UpdateNode{ID: m.id, Addrs: row.Addrs, MaxFormat: l.format, Version: row.Version, Driver: row.Driver})
	}
	return l
}

// upgrade stops all members, and starts some of them with this release.
func (l *lab) upgrade(members ...*member) {
	for _, m := range l.all() {
		m.stop()
		m.minFormat = 0
	}
	for _, m := range members {
		m.start()
	}
}

func (l *lab) awaitMigration(members ...*member) {
	l.t.Helper()
	for _, m := range members {
		l.eventually(m.name+" has migrated", func() bool { return !m.node.Load().Migrating() })
		if got := m.node.Load().View().Cluster().Format; got != command.MinServedFormat || m.requiresUpgradedPeers.Load() {
			l.t.Errorf("%s has format %d, and requires upgraded peers: %t", m.name, got, m.requiresUpgradedPeers.Load())
		}
	}
}

func TestMigratingNodeServesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newOldCluster(t)
		m := l.all()[0]
		l.upgrade(m)
		time.Sleep(syncTimeout + time.Minute)
		n := m.node.Load()
		if why := n.WhyMigrating(t.Context()); !strings.Contains(why, "from state format 3 to 9") || !strings.Contains(why, "not reachable: n1, n2") {
			t.Errorf("the reason is %q", why)
		}
		if !m.requiresUpgradedPeers.Load() {
			t.Error("the node connects to earlier releases")
		}
		if _, err := m.read(ledger.Freshness{Level: ledger.Stale}); !errors.Is(err, ledger.ErrStale) {
			t.Errorf("a stale read: got %v", err)
		}
		if n.CheckCaughtUp() == nil || n.CheckSynced() == nil || !strings.Contains(n.whyNoOwnLease(), "state format 3") {
			t.Errorf("caught up: %v; synced: %v; lease: %q", n.CheckCaughtUp(), n.CheckSynced(), n.whyNoOwnLease())
		}
	})
}

func TestMigrationWithDeadVoterAndUnequalTails(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newOldCluster(t)
		dead := l.leader()
		behind, current := l.others(dead)[0], l.others(dead)[1]
		behind.stop()
		acknowledged, _ := l.writeAmong(dead, current)
		current.crash()
		uncommitted := l.joinToken()
		if _, err := dead.propose(t.Context(), uncommitted); err == nil {
			t.Fatal("a leader without a quorum committed")
		}
		l.upgrade(behind, current)
		l.awaitMigration(behind, current)
		later, _ := l.writeAmong(behind, current)

		dead.start()
		l.awaitMigration(dead)
		l.awaitRow(acknowledged, l.all()...)
		l.awaitRow(later, l.all()...)
		if dead.has(uncommitted.ID) {
			t.Error("the former leader applied its uncommitted entry")
		}
	})
}

// The first two releases store no commit index, so such a node starts with an empty state.
func TestMigrationFromTheLogAlone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newOldCluster(t)
		token, _ := l.write()
		l.awaitRow(token, l.all()...)
		seeds := l.leader().node.Load().Members()
		l.upgrade()
		for _, m := range l.all() {
			m.seeds = seeds
			m.open()
			if err := errors.Join(os.RemoveAll(m.dir.State()), os.Mkdir(m.dir.State(), 0o700), os.RemoveAll(m.dir.CommitIndex())); err != nil {
				t.Fatal(err)
			}
			m.start()
			if n := m.node.Load(); m == l.all()[0] && (!n.Migrating() || n.View().Cluster() != nil) {
				t.Fatalf("migrating: %t, with the state %+v", n.Migrating(), n.View().Cluster())
			}
		}
		l.awaitMigration(l.all()...)
		l.awaitRow(token, l.all()...)
	})
}

func TestMigrationAfterMonths(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newOldCluster(t)
		l.upgrade()
		time.Sleep(200 * 24 * time.Hour)
		l.upgrade(l.all()...)
		l.awaitMigration(l.all()...)
		l.eventually("the cluster's clock is current", func() bool {
			return l.leader().node.Load().View().Clock() > lifecycle.Instant(time.Now().Add(-time.Hour).UnixMilli())
		})
		l.write()
	})
}

// A node that joined through an old release is not migrating, and would stall the cluster as its leader.
func TestNewNodeDoesNotLeadOldCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newOldCluster(t)
		l.format = command.MaxFormat // for the release of the next member
		m := l.join()
		l.promote(m)
		l.eventually("the new node stops", func() bool {
			if m.why() != nil {
				return true
			}
			_ = l.leader().node.Load().TransferLeadership(t.Context(), m.id) // tried again
			return false
		})
		if !strings.Contains(m.why().Error(), "upgrade the other nodes") {
			t.Errorf("it stopped with %v", m.why())
		}
		l.writeAmong(l.others(m)...)
		if got := l.leaderOf(l.others(m)...).node.Load().View().Cluster().Format; got != 3 {
			t.Errorf("the cluster has format %d", got)
		}
	})
}
