package cluster

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// compact makes a member keep no more than two entries behind a snapshot, and cuts one.
func (m *member) compact() {
	m.lab.t.Helper()
	n := m.node.Load()
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = 2
	if err := n.raft.ReloadConfig(config); err != nil {
		m.lab.t.Fatal(err)
	}
	m.lab.eventually("a snapshot", func() bool { return n.Snapshot() == nil })
}

// TestSnapshotInstall brings a node that is behind everything in the logs up to
// date, while it is being read.
func TestSnapshotInstall(t *testing.T) { simulate(t, testSnapshotInstall) }

func testSnapshotInstall(t *testing.T) {
	l := newCluster(t, 3)
	f := l.others(l.leader())[0]
	f.stop()
	rest := l.others(f)
	var token string
	for range 20 {
		token, _ = l.writeAmong(rest...)
	}
	for _, m := range rest {
		l.awaitRow(token, m)
		m.compact()
	}
	last, _ := l.writeAmong(rest...)
	installing := l.record.watch("copied to local snapshot")
	f.start()
	stop, done := make(chan struct{}), make(chan int)
	go func() {
		reads := 0
		defer func() { done <- reads }()
		for {
			select {
			case <-stop:
				return
			case <-installing: // read without a pause until the state is replaced
				if f.node.Load().fsm.Generation() > 1 {
					installing = nil
				}
			case <-time.After(time.Millisecond):
			}
			s, err := f.node.Load().Read(t.Context(), bounded)
			if err == nil && s.Fresh && s.JoinToken(last) == nil {
				t.Error("fresh without a write acknowledged before it started")
				return
			}
			if s, err = f.node.Load().Read(t.Context(), stale); err != nil || s.Cluster() == nil {
				t.Errorf("a stale read while the state is replaced: %v", err)
				return
			}
			reads++
		}
	}()
	l.awaitRow(last, f)
	l.awaitFresh(f)
	synctest.Wait()
	close(stop)
	if reads := <-done; reads == 0 || installing != nil {
		t.Error("nothing was read during the install")
	}
	if g := f.node.Load().fsm.Generation(); g != 2 {
		t.Errorf("generation %d: no snapshot was installed", g)
	}
	newcomer := l.join()
	l.awaitRow(last, newcomer)
	if g := newcomer.node.Load().fsm.Generation(); g != 2 {
		t.Errorf("generation %d: the newcomer was sent no snapshot", g)
	}
	l.promote(newcomer)
}

// TestSnapshotInstallDuringAFence withdraws while a follower hears calls and gets no
// entry, and then sends it a snapshot in place of the entry: the fence waits for it, and
// so does a follower that was sent the open fence in a snapshot and leads next.
func TestSnapshotInstallDuringAFence(t *testing.T) { simulate(t, testSnapshotInstallDuringAFence) }

func testSnapshotInstallDuringAFence(t *testing.T) {
	l := newLab(t)
	l.settings.Lease, l.settings.RequestAge = 6*lifecycle.Second, lifecycle.Second
	l.grow(3)
	cut := l.join()
	l.must(&command.SetNodeRoles{ID: cut.id, Signer: true})
	l.noReleaseBehindAFence()
	l.awaitLease(l.all()...)
	who := l.principal()
	leader := l.leader()
	f := l.others(leader, cut)[0]
	rest := l.others(f, cut)
	l.network.isolate(cut, true)
	for _, m := range rest {
		l.network.cut(raftPath, m, f)
	}
	r := l.withdraw(who, rest...)
	if f.usable() != nil {
		t.Fatal("the test needs a lease that is still out")
	}
	l.eventually("the others have acknowledged, and it has not", func() bool {
		acked := 0
		for _, o := range outcomes(leader.node.Load(), r) {
			if o.Node == f.id && o.Outcome != "" {
				t.Fatalf("%s is %s and has not got the entry", f.name, o.Outcome)
			}
			if o.Outcome == lifecycle.Acked {
				acked++
			}
		}
		return acked == len(rest)
	})
	for range 5 {
		l.writeAmong(rest...)
	}
	for _, m := range rest {
		m.compact()
	}
	before := f.waits.Load()
	for _, m := range rest {
		l.network.cut(0, m, f)
	}
	l.eventually("a snapshot is installed", func() bool { return f.node.Load().fsm.Generation() == 2 })
	l.eventually("its release checks use the new state", func() bool { return f.waits.Load() > before && f.waitedFor.Load() >= r })
	l.handOver(leader, f)
	if f.node.Load().View().Fence(r).FencedAt != 0 && cut.usable() == nil {
		t.Error("fenced while a lease is out")
	}
	got := f.fenced(r)
	if cut.usable() == nil {
		t.Error("fenced, and the node that was cut off may sign")
	}
	for _, n := range got.Nodes {
		want := lifecycle.Acked
		if n.Node == cut.id {
			want = lifecycle.LeaseExpired
		}
		if n.Outcome != want {
			t.Errorf("%s: %s", l.member(n.Node).name, n.Outcome)
		}
	}
	l.network.isolate(cut, false)
	l.awaitLease(l.all()...)
}

// sendSnapshot sends a leader's newest snapshot to a follower, whether or not it needs one.
func (m *member) sendSnapshot(to *member) {
	t, n := m.lab.t, m.node.Load()
	t.Helper()
	snapshots, err := n.fsm.Snapshots().List()
	if err != nil || len(snapshots) == 0 {
		t.Fatal("no snapshot", err)
	}
	meta, r, err := n.fsm.Snapshots().Open(snapshots[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	req := &raft.InstallSnapshotRequest{RPCHeader: m.rpcHeader(), SnapshotVersion: meta.Version, Term: n.raft.CurrentTerm(), Leader: []byte(m.name),
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex}
	var resp raft.InstallSnapshotResponse
	if err := n.transport.InstallSnapshot(to.node.Load().serverID, "", req, &resp, r); err != nil || !resp.Success {
		t.Fatalf("install a snapshot on %s: %+v, %v", to.name, resp, err)
	}
}

// A leader resends a snapshot if it has missed the follower's responses.
func TestRedundantSnapshotChangesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		follower := l.others(leader)[0]
		leader.compact()
		l.promote(l.join())
		token, _ := l.write()
		l.awaitRow(token, follower)
		for range 2 * maxFailedInstalls {
			leader.sendSnapshot(follower)
		}
		if voters := follower.node.Load().voters(); len(voters) != 4 || follower.why() != nil {
			t.Errorf("the follower knows %d voters, want 4; stopped: %v", len(voters), follower.why())
		}
		token, _ = l.write()
		l.awaitRow(token, follower)
	})
}

// TestFailedInstallsCount: a node that cannot restore any snapshot asks for a person.
func TestFailedInstallsCount(t *testing.T) { simulate(t, testFailedInstallsCount) }

func testFailedInstallsCount(t *testing.T) {
	l := newCluster(t, 1)
	var why error
	g := &watchedFSM{FSM: l.leader().node.Load().fsm, fatal: func(reason error) { why = reason }, drop: func(string) {}}
	for i := range maxFailedInstalls + 1 {
		if why != nil {
			t.Fatalf("stuck after %d", i)
		}
		if err := g.Restore(io.NopCloser(strings.NewReader("no snapshot"))); err == nil {
			t.Fatal("restored from nothing")
		}
	}
	if !errors.Is(why, ErrStuck) || !strings.Contains(why.Error(), "chancery node rebuild") {
		t.Errorf("stopped because of %v", why)
	}
}
