package cluster

import (
	"crypto"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// survivor opens the stores of a stopped member.
func (m *member) survivor() *Survivor {
	m.lab.t.Helper()
	m.open()
	s, err := OpenSurvivor(Config{ID: m.id, Dir: m.dir, Address: m.name, Guard: m.guard, WithoutGuard: m.withoutGuard,
		Logger: slog.New(slog.NewTextHandler(&m.lab.record, nil)), Fatal: m.fatal})
	if err != nil {
		m.lab.t.Fatal(err)
	}
	return s
}

// beginEpoch has a stopped member go on alone. key is that of an admin, who signs the new
// epoch; nil = nobody does.
func (m *member) beginEpoch(begin *command.BeginEpoch, key crypto.Signer) {
	t := m.lab.t
	t.Helper()
	s := m.survivor()
	begin.Epoch, begin.Incarnation = s.View.Cluster().Epoch+1, disk.NewIncarnation()
	if key != nil {
		var err error
		begin.Statement = EpochStatement(s.View, s.Last, begin.Gone, time.Now())
		if _, begin.SPKI, begin.Signature, err = SignEpoch(s.View, key, begin.Statement); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.Begin(nil, m.head(), begin), s.Close(), m.dir.Close()); err != nil {
		t.Fatal(err)
	}
	m.dir = nil
}

// TestRecover: one of three goes on, with what it has.
func TestRecover(t *testing.T) { simulate(t, testRecover) }

func testRecover(t *testing.T) {
	l := newCluster(t, 3)
	l.guarded()
	m, lost := l.leader(), []lifecycle.NodeID(nil)
	l.eventually("the time up to which its log is complete", func() bool { return !m.dir.Complete().Before.IsZero() })
	for _, o := range l.others(m) {
		lost = append(lost, o.id)
		o.crash()
	}
	m.crash()
	// Its machine has stopped too: the state file cannot be trusted, and there is no snapshot.
	if err := os.WriteFile(filepath.Join(m.root, "boot"), []byte("another open sound\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.beginEpoch(&command.BeginEpoch{Gone: lost, Held: true}, nil)
	s := m.survivor()
	if !s.Begun || s.View.Cluster().Epoch != 2 {
		t.Errorf("a second recovery does not see the first: epoch %d", s.View.Cluster().Epoch)
	}
	if err := errors.Join(s.Close(), m.dir.Close()); err != nil {
		t.Fatal(err)
	}
	m.dir = nil
	m.start()
	l.leaderOf(m)
	l.eventually("the new epoch", func() bool { return m.node.Load().View().Position().Epoch == 2 })
	if v := m.node.Load().View(); len(v.Nodes()) != 3 || !v.AwaitsConfirmation() {
		t.Errorf("%d nodes, held %t", len(v.Nodes()), v.AwaitsConfirmation())
	}
	l.eventually("no lease", func() bool { return strings.Contains(m.node.Load().whyNoOwnLease(), "confirm-recovery") })
	l.mustAmong(&command.ConfirmRecovery{Epoch: 2}, m)
	l.eventually("a lease", func() bool { n := m.node.Load(); return n.Usable(n.View()) == nil })
	m.stop()
	m.start() // its guard is of the new incarnation
	l.leaderOf(m)

	// No admin has signed this recovery, so the others do not believe it, and elect a leader.
	for _, o := range l.others(m) {
		o.start()
	}
	l.eventually("the new side stops for the old majority", func() bool { return errors.Is(m.why(), errOldMajority) })
	for _, o := range l.others(m) {
		if o.why() != nil {
			t.Errorf("%s believes a recovery that nobody has signed: %v", o.name, o.why())
		}
	}
}
