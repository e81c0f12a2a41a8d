package cluster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
)

// saveFile returns a function that restores the current content of a file.
func saveFile(t testing.TB, path string) (restore func()) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// cutPower stops the member without its final sync of the commit index, and invalidates its state file.
func (m *member) cutPower() {
	m.lab.t.Helper()
	restore := saveFile(m.lab.t, m.dir.CommitIndex())
	m.crash()
	restore()
	m.markPowerLoss()
}

func (l *lab) addAuditor(name string) {
	l.t.Helper()
	l.must(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
}

func (m *member) revoked(principal string) bool {
	p := m.node.Load().View().Principal(principal)
	return p != nil && p.RevokedAt != 0
}

func TestPowerCutKeepsAcknowledgedWithdrawal(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		l.addAuditor("former")
		m := l.leader()
		if err := m.node.Load().Snapshot(); err != nil {
			t.Fatal(err)
		}
		index := l.must(&command.RevokePrincipal{Name: "former"}).Index
		m.cutPower()
		l.network.isolate(m, true)
		m.start()
		if !m.revoked("former") {
			t.Error("the revocation is missing")
		}
		if _, err := m.read(ledger.Freshness{}); !errors.Is(err, ledger.ErrStale) {
			t.Errorf("bounded read: %v, want %v", err, ledger.ErrStale)
		}
		var saved bytes.Buffer
		if err := m.node.Load().WriteSnapshot(t.Context(), &saved); err != nil {
			t.Fatal(err)
		}
		if r, err := snapshot.NewReader(&saved); err != nil || r.Header.Index < index {
			t.Errorf("the saved snapshot lacks entry %d: %v", index, err)
		}
	})
}

func TestPowerCutReplaysOnlyCommittedEntries(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := l.leader()
		committed, _ := l.write()
		l.network.isolate(m, true)
		uncommitted := l.joinToken()
		if _, err := m.propose(t.Context(), uncommitted); !errors.Is(err, ledger.ErrIndeterminate) {
			t.Fatalf("proposal without a quorum: %v", err)
		}
		time.Sleep(commitSyncEvery + pollInterval)
		later := l.rowAmong(l.others(m)...)
		m.cutPower()
		l.network.isolate(m, true)
		m.start()
		if !m.has(committed) || m.has(uncommitted.ID) {
			t.Errorf("has the committed entry: %v, the uncommitted one: %v", m.has(committed), m.has(uncommitted.ID))
		}
		l.network.isolate(m, false)
		l.awaitRow(later, m)
	})
}

func TestLogShorterThanCommitIndexStartsProbation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := l.others(l.leader())[0]
		path := m.dir.RaftLog()
		m.stop()
		restoreLog := saveFile(t, path)
		m.start()
		token, _ := l.write()
		l.awaitRow(token, m)
		time.Sleep(commitSyncEvery + pollInterval)
		m.cutPower()
		restoreLog()
		m.open()
		if _, err := OpenSurvivor(Config{ID: m.id, Dir: m.dir, Logger: slog.New(slog.DiscardHandler)}); err == nil || !strings.Contains(err.Error(), "lacks entry") {
			t.Fatalf("recovery from the short log: %v", err)
		}
		l.network.isolate(m, true)
		m.start()
		if why := m.node.Load().Probation(); !strings.Contains(why, "lacks entry") {
			t.Errorf("probation = %q", why)
		}
	})
}

type countingGuard struct {
	guard.Store
	saves atomic.Int64
}

func (g *countingGuard) Save(ctx context.Context, record []byte) error {
	g.saves.Add(1)
	return g.Store.Save(ctx, record)
}

func TestGuardWritesAreCoalesced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 1)
		m := l.leader()
		g := &countingGuard{Store: guard.File{Dir: t.TempDir(), Name: m.name}}
		m.guard = g
		l.restart()
		l.leader()
		time.Sleep(2 * guardPause)
		expect := func(what string, maxSaves int64, index uint64) {
			t.Helper()
			time.Sleep(guardPause + pollInterval)
			r, err := loadGuard(t.Context(), g)
			if saves := g.saves.Swap(0); err != nil || r.Index < index || saves > maxSaves {
				t.Errorf("%s: %d writes up to entry %d, %v; want at most %d up to entry %d", what, saves, r.Index, err, maxSaves, index)
			}
		}
		g.saves.Store(0)
		names := strings.Split("abcdefghijklmnopqrst", "")
		for _, name := range names {
			l.addAuditor("user-" + name)
		}
		expect("ordinary entries", 0, 0)
		var last uint64
		for _, name := range names {
			last = l.must(&command.RevokePrincipal{Name: "user-" + name}).Index
		}
		expect("withdrawals", 2, last)
	})
}

func TestGuardNeverMovesBack(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		l.guarded()
		m := l.leader()
		restoreCommitIndex := saveFile(t, m.dir.CommitIndex())
		_, index := l.write()
		m.cutPower() // writes the guard
		restoreCommitIndex()
		l.network.isolate(m, true)
		m.start()
		time.Sleep(2 * guardPause)
		if r, err := loadGuard(t.Context(), m.guard); err != nil || r.Index < index {
			t.Errorf("the guard is at entry %d, %v; want %d", r.Index, err, index)
		}
	})
}
