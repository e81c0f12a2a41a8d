package cluster

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
)

// guarded gives all members a rollback guard and starts them again.
func (l *lab) guarded() {
	l.t.Helper()
	dir := l.t.TempDir()
	for _, m := range l.all() {
		m.guard = guard.File{Dir: dir, Name: m.name}
	}
	l.restart()
}

// copyAside copies the data directory of a stopped member. The function that it returns
// puts the copy back.
func (m *member) copyAside() (putBack func()) {
	m.lab.t.Helper()
	kept := m.lab.t.TempDir()
	if err := os.CopyFS(kept, os.DirFS(m.root)); err != nil {
		m.lab.t.Fatal(err)
	}
	return func() {
		m.lab.t.Helper()
		if err := errors.Join(os.RemoveAll(m.root), os.CopyFS(m.root, os.DirFS(kept)), os.Chmod(m.root, 0o700)); err != nil {
			m.lab.t.Fatal(err)
		}
	}
}

// refusals counts how often a member was refused a vote.
func (l *lab) refusals() int { return l.record.count(errNoVote.Error()) }

// TestOldDirectoryElectsNobody: two of three nodes have an acknowledged change. One of them
// dies, and the other one's data directory is put back from before the change.
func TestOldDirectoryElectsNobody(t *testing.T) { simulate(t, testOldDirectoryElectsNobody) }

func testOldDirectoryElectsNobody(t *testing.T) {
	l := newCluster(t, 3)
	l.guarded()
	leader := l.leader()
	followers := l.others(leader)
	old, unaware := followers[0], followers[1]

	old.stop()
	putBack := old.copyAside()
	old.start()
	l.awaitRow(l.joinedRow(), old)
	unaware.stop()
	token, _ := l.writeAmong(leader, old)
	l.awaitRow(token, old)
	leader.crash()
	old.stop()
	putBack()

	old.start()
	if why := old.node.Load().Probation(); !strings.Contains(why, guard.ErrOlder.Error()) {
		t.Errorf("it starts although its directory is old: %q", why)
	}
	unaware.start()
	l.eventually("several elections without a winner", func() bool { return l.refusals() >= 4 })
	if old.has(token) || old.node.Load().Leadership().Self || unaware.node.Load().Leadership().Self {
		t.Fatal("a node leads that lacks an acknowledged change")
	}

	leader.start() // it has the change, and two of three have an intact log
	l.awaitRow(token, l.all()...)
	l.eventually("the old directory is up to date", func() bool { return old.node.Load().Probation() == "" })
	leader.crash()
	l.awaitRow(l.rowAmong(old, unaware), old, unaware)
}

func (l *lab) joinedRow() string { token, _ := l.write(); return token }

func (l *lab) rowAmong(members ...*member) string { token, _ := l.writeAmong(members...); return token }

// TestGuardIsGone: the volume of the guard is not there, or the node is alone.
func TestGuardIsGone(t *testing.T) { simulate(t, testGuardIsGone) }

func testGuardIsGone(t *testing.T) {
	l := newLab(t)
	l.timeout /= 4
	l.grow(1)
	l.guarded()
	m := l.leader()
	token, _ := l.write()
	ended := l.must(&command.SetNodeRoles{ID: m.id, Voter: true}).Index // takes the right to sign
	l.eventually("the end of a right in the guard", func() bool {
		r, err := loadGuard(t.Context(), m.guard)
		return err == nil && r.Index >= ended
	})
	m.stop()
	kept := m.guard
	m.guard = guard.File{Dir: m.root + "-unmounted", Name: m.name}
	if err := m.tryStart(); !errors.Is(err, errAlone) || !strings.Contains(err.Error(), "--without-guard") {
		t.Fatalf("a node without its guard, which nobody can bring up to date: %v", err)
	}
	m.guard = guard.File{Dir: t.TempDir(), Name: m.name}
	if err := m.tryStart(); !errors.Is(err, errAlone) {
		t.Fatalf("a guard that is gone looks like one that was never written: %v", err)
	}
	m.withoutGuard = true
	m.start()
	l.leader()
	l.awaitRow(token, m)
	m.stop()
	m.withoutGuard = false
	m.start() // it was written again
	l.leader()
	m.stop()
	m.guard = kept
	m.start() // an older guard knows less, and agrees
	l.leader()
}

// TestGuardComesLater: after a power cut the tokens start later than the nodes. A node whose
// directory is older than its guard does not vote all the same.
func TestGuardComesLater(t *testing.T) {
	simulate(t, func(t *testing.T) { testGuardComesLater(t, false) })
}

func TestGuardIsMountedLater(t *testing.T) {
	simulate(t, func(t *testing.T) { testGuardComesLater(t, true) })
}

func testGuardComesLater(t *testing.T, mountPoint bool) {
	l := newCluster(t, 3)
	l.guarded()
	old := l.others(l.leader())[0]
	old.stop()
	putBack := old.copyAside()
	old.start()
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
	kept := old.guard.(guard.File).Dir
	for _, m := range l.all() {
		m.stop() // each writes its guard
	}
	putBack()
	away := kept + "-away"
	if err := os.Rename(kept, away); err != nil {
		t.Fatal(err)
	}
	if mountPoint {
		if err := os.Mkdir(kept, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range l.all() {
		m.start()
	}
	l.eventually("an election without a winner", func() bool { return l.refusals() >= 2 })
	for _, m := range l.all() {
		if m.node.Load().Probation() == "" {
			t.Errorf("%s votes without having read its guard", m.name)
		}
		if n := m.node.Load(); n.CheckRollback() != nil || n.WasRolledBack() {
			t.Errorf("%s treats an unreadable guard as a rollback", m.name)
		}
	}
	l.network.isolate(old, true) // or a leader might bring it up to date before it has read its guard
	if err := errors.Join(os.RemoveAll(kept), os.Rename(away, kept)); err != nil {
		t.Fatal(err)
	}
	l.eventually("the older directory is noticed", func() bool { return strings.Contains(l.record.String(), "this node goes on without a vote") })
	if old.node.Load().CheckRollback() == nil {
		t.Error("CheckRollback passes after the guard has shown a rollback")
	}
	l.network.isolate(old, false)
	l.awaitRow(token, l.all()...)
	l.eventually("all vote", func() bool {
		return !slices.ContainsFunc(l.all(), func(m *member) bool { return m.node.Load().Probation() != "" })
	})
}

// TestGuardOfAnotherNode: a node that takes over a token finds the guard of the one before. It
// is no reason to stop, also when the node dies before it has written its own.
func TestGuardOfAnotherNode(t *testing.T) { simulate(t, testGuardOfAnotherNode) }

func testGuardOfAnotherNode(t *testing.T) {
	l := newLab(t)
	l.timeout /= 4
	l.grow(1)
	m := l.leader()
	l.write()
	m.stop()
	m.guard = guard.File{Dir: t.TempDir(), Name: m.name}
	b, err := guard.Record{Cluster: "other", Node: "other", Incarnation: "other", Index: 1 << 40}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if err := m.guard.Save(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	m.start()
	l.leader()
	l.eventually("a guard of its own", func() bool { r, err := loadGuard(t.Context(), m.guard); return err == nil && r.Node == m.id })
	m.stop()
	if err := m.guard.Save(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	if err := m.tryStart(); !errors.Is(err, errAlone) {
		t.Errorf("its own guard was replaced by another one: %v", err)
	}
}

// TestStalledLeaderAcknowledgesNothingThroughOldDirectory: while the leader is stuck in one sync, the
// others elect another and commit. One of them then returns with an older data directory, which has
// forgotten that election, and stores the stalled leader's entry.
func TestStalledLeaderAcknowledgesNothingThroughOldDirectory(t *testing.T) {
	simulate(t, testStalledLeaderAcknowledgesNothingThroughOldDirectory)
}

func testStalledLeaderAcknowledgesNothingThroughOldDirectory(t *testing.T) {
	l := newCluster(t, 3)
	l.guarded()
	stalled := l.leader()
	followers := l.others(stalled)
	old, intact := followers[0], followers[1]
	old.stop()
	putBack := old.copyAside()
	old.start()
	l.awaitRow(l.joinedRow(), old)

	stalled.delays.set(time.Minute, 0)
	result := make(chan error, 1)
	go func() {
		_, err := stalled.propose(t.Context(), l.joinToken())
		result <- err
	}()
	time.Sleep(l.timeout / 10)
	stalled.delays.set(0, 0) // the sync that has begun continues
	l.network.split([]*member{stalled}, followers)
	l.awaitRow(l.rowAmong(followers...), followers...)

	old.stop()
	putBack()
	l.network.heal()
	l.network.split([]*member{stalled, old}, []*member{intact})
	old.start()
	if old.node.Load().Probation() == "" {
		t.Fatal("the old directory is not on probation")
	}
	if err := <-result; !errors.Is(err, ledger.ErrIndeterminate) {
		t.Errorf("a deposed leader's entry has the result %v, want %v", err, ledger.ErrIndeterminate)
	}
}
