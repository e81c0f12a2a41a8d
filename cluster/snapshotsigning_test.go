package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/sshsign"
)

// signedLab returns a cluster under signed_changes=required, and a node that has joined it but has
// not started. The newest snapshot predates the switch.
func signedLab(t *testing.T, voters int) (l *lab, running []*member, newcomer *member) {
	l = newCluster(t, voters)
	running, newcomer = l.all(), l.newMember()
	newcomer.open()
	token, _ := l.write()
	l.must(&command.JoinNode{TokenID: token, Node: newcomer.nodeRecord()})
	l.awaitRow(token, running...)
	if voters%2 == 1 { // the even sizes keep their whole log
		for _, m := range running {
			m.compact()
		}
	}
	l.setSignedChanges(lifecycle.SignaturesRequired, running...)
	newcomer.anchor = l.leader().node.Load().SnapshotAnchor()
	return l, running, newcomer
}

// startEmpty adds a member without a state to Raft's configuration, and starts it.
func (l *lab) startEmpty(m *member) {
	l.t.Helper()
	l.addServer(m, l.others(m)...)
	m.seeds = l.leaderOf(l.others(m)...).node.Load().Members()
	m.start()
}

// wantSnapshotInstalled waits until m has caught up, and checks that it did so through a snapshot.
func (l *lab) wantSnapshotInstalled(m *member) {
	l.t.Helper()
	l.awaitFresh(m)
	if n := m.node.Load(); n.fsm.Generation() != 2 || n.rejectedSnapshot() != nil {
		l.t.Errorf("%s: generation %d, rejection %+v", m.name, n.fsm.Generation(), n.rejectedSnapshot())
	}
}

// compactSigned has the members store a signed snapshot, and deletes their logs before it.
func (l *lab) compactSigned(members ...*member) {
	l.t.Helper()
	index := l.mustAmong(&command.MarkCheckpoint{Snapshot: true}, members...).Index
	for _, m := range members {
		n := m.node.Load()
		l.eventually("a signed snapshot on "+m.name, func() bool {
			newest, err := newestSnapshot(n.fsm.Snapshots())
			return err == nil && newest == index && !n.snapshotJob.Load().running()
		})
		if err := n.logs.DeleteRange(1, index-1); err != nil {
			l.t.Fatal(err)
		}
	}
}

// rebuild deletes the state of a stopped member, which keeps its anchor, and starts it.
func (l *lab) rebuild(m *member) {
	l.t.Helper()
	m.open()
	old := serverID(m.id, m.dir.Incarnation())
	if _, err := m.dir.SetAside(); err != nil {
		l.t.Fatal(err)
	}
	n := l.leaderOf(l.others(m)...).node.Load()
	if err := n.RemoveServer(l.t.Context(), string(old)); err != nil {
		l.t.Fatal(err)
	}
	r := m.nodeRecord()
	update := &command.UpdateNode{ID: m.id, Addrs: r.Addrs, MaxFormat: r.MaxFormat, Incarnation: r.Incarnation}
	base, _, _ := n.View().StatementBase(update)
	signature, err := sshsign.SignWith(m.key, command.NodeNamespace, command.NodeStatement(n.View().Cluster().ID, base, update))
	if err != nil || !n.proposeSystem(update, signature) {
		l.t.Fatalf("report the new incarnation: %v", err)
	}
	l.startEmpty(m)
}

// stopAnchored stops a member, and stores its anchor as the daemon does.
func (m *member) stopAnchored() {
	m.anchor = m.node.Load().SnapshotAnchor()
	m.crash()
}

func TestNewNodeStartsFromSignedSnapshot(t *testing.T) {
	for _, voters := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l, _, newcomer := signedLab(t, voters)
				for _, m := range l.others(l.leader(), newcomer)[:(voters-1)/2] {
					m.crash()
				}
				l.startEmpty(newcomer)
				l.wantSnapshotInstalled(newcomer)
			})
		})
	}
}

// The lagging voter is needed for a quorum, and one of the two signers is down.
func TestStoredSignaturesRestoreQuorum(t *testing.T) { simulate(t, testStoredSignaturesRestoreQuorum) }

func testStoredSignaturesRestoreQuorum(t *testing.T) {
	l, voters, newcomer := signedLab(t, 3)
	leader := l.leader()
	follower, lagging := l.others(leader, newcomer)[0], l.others(leader, newcomer)[1]
	lagging.crash()
	l.must(&command.MarkCheckpoint{})
	l.compactSigned(leader, follower)
	leader.crash()

	// After a power failure, the remaining signer starts from the snapshot too.
	follower.crash()
	if err := os.WriteFile(filepath.Join(follower.root, "boot"), []byte("another open sound\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	follower.start()
	lagging.start()
	l.wantSnapshotInstalled(lagging)
	if got := lagging.node.Load().voters(); len(got) != len(voters) {
		t.Errorf("the snapshot's configuration has the voters %v", got)
	}

	// The node that installed the snapshot passes its signatures on.
	l.handOver(follower, lagging)
	l.startEmpty(newcomer)
	l.wantSnapshotInstalled(newcomer)
	if job := lagging.node.Load().snapshotJob.Load(); job != nil {
		t.Errorf("a new snapshot was created at entry %d", job.index)
	}
}

func TestQuarantinedVoterSignsSnapshot(t *testing.T) { simulate(t, testQuarantinedVoterSignsSnapshot) }

func testQuarantinedVoterSignsSnapshot(t *testing.T) {
	l, _, newcomer := signedLab(t, 3)
	followers := l.others(l.leader(), newcomer)
	l.must(&command.SetNodeStatus{ID: followers[0].id, Status: lifecycle.Quarantined, Reason: "test"})
	followers[1].crash()
	l.startEmpty(newcomer)
	l.wantSnapshotInstalled(newcomer)
}

func TestRebuiltNodeAfterSwitchToOptional(t *testing.T) {
	simulate(t, testRebuiltNodeAfterSwitchToOptional)
}

func testRebuiltNodeAfterSwitchToOptional(t *testing.T) {
	l, _, newcomer := signedLab(t, 3)
	m := l.others(l.leader(), newcomer)[0]
	m.stopAnchored()
	l.setSignedChanges(lifecycle.SignaturesOptional, l.all()...)
	l.rebuild(m)
	l.wantSnapshotInstalled(m)
	if a := m.node.Load().SnapshotAnchor(); a != nil {
		t.Errorf("the node still requires signatures: %+v", a)
	}
}

func TestRebuiltNodeAfterRecovery(t *testing.T) { simulate(t, testRebuiltNodeAfterRecovery) }

func testRebuiltNodeAfterRecovery(t *testing.T) {
	l, voters, newcomer := signedLab(t, 3)
	for _, m := range voters {
		m.stopAnchored()
	}
	survivor := voters[0]
	s := survivor.survivor()
	begin := &command.BeginEpoch{Epoch: 2, Base: s.Last, Incarnation: disk.NewIncarnation(), Gone: []lifecycle.NodeID{voters[1].id, voters[2].id, newcomer.id}}
	admin, err := s.Sign(begin, labAdminKey, time.Now())
	if err == nil {
		err = s.Begin(nil, s.Head(admin, time.Now()), begin)
	}
	if err := errors.Join(err, s.Close(), survivor.dir.Close()); err != nil {
		t.Fatal(err)
	}
	survivor.dir = nil
	survivor.start()
	l.rebuild(voters[1])
	l.wantSnapshotInstalled(voters[1])
}

func TestNodeWithUnknownVotersMustJoinAgain(t *testing.T) {
	simulate(t, testNodeWithUnknownVotersMustJoinAgain)
}

func testNodeWithUnknownVotersMustJoinAgain(t *testing.T) {
	l, voters, newcomer := signedLab(t, 2)
	newcomer.anchor.Voters = []lifecycle.NodeID{voters[0].id, lifecycle.NodeID(strings.Repeat("0", 64))}
	advice := l.record.watch("join this node again")
	l.startEmpty(newcomer)
	time.Sleep(3 * minSnapshotBackoff / 2)
	select {
	case <-advice:
	default:
		t.Error("the node did not log that it must join again")
	}
	if n := newcomer.node.Load(); n.View().Cluster() != nil || !n.report().RejectedSnapshot.Unsigned {
		t.Errorf("at entry %d, with the rejection %+v", n.View().Position().Index, n.report().RejectedSnapshot)
	}
	if stored := l.record.count("stored a signed snapshot"); stored != 2*len(voters) {
		t.Errorf("the voters stored %d snapshots, want two each", stored)
	}
}

// sendSnapshot has a faulty leader send a snapshot that only it has signed.
func sendSnapshot(t *testing.T, sender, receiver *member) error {
	t.Helper()
	from := sender.node.Load()
	pinned, err := from.Pin()
	if err != nil {
		t.Fatal(err)
	}
	defer pinned.Release()
	var file bytes.Buffer
	statement, err := pinned.WriteForSigning(&file)
	if err != nil {
		t.Fatal(err)
	}
	signature, err := sshsign.SignWith(sender.key, command.NodeNamespace, statement)
	if err := errors.Join(err, snapshot.AppendSignatures(&file, [][]byte{signature, signature})); err != nil {
		t.Fatal(err)
	}
	index := pinned.Position().Index
	request := &raft.InstallSnapshotRequest{RPCHeader: sender.rpcHeader(), SnapshotVersion: raft.SnapshotVersionMax, Term: farTerm,
		LastLogIndex: index, LastLogTerm: farTerm, Size: int64(file.Len()), ConfigurationIndex: index,
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: from.serverID, Address: raft.ServerAddress(sender.name)}}})}
	return from.transport.InstallSnapshot(receiver.node.Load().serverID, "", request, new(raft.InstallSnapshotResponse), &file)
}

func TestSnapshotOfOneVoterIsNotStored(t *testing.T) { simulate(t, testSnapshotOfOneVoterIsNotStored) }

func testSnapshotOfOneVoterIsNotStored(t *testing.T) {
	l, _, newcomer := signedLab(t, 3)
	leader := l.leader()
	newcomer.seeds = leader.node.Load().Members()
	newcomer.start()
	for _, receiver := range []*member{l.others(leader, newcomer)[0], newcomer} {
		if err := sendSnapshot(t, leader, receiver); err == nil || !strings.Contains(err.Error(), snapshot.ErrUnsigned.Error()) {
			t.Errorf("%s: got %v, want %v", receiver.name, err, snapshot.ErrUnsigned)
		}
		stored, err := receiver.node.Load().fsm.Snapshots().List()
		if err != nil || slices.ContainsFunc(stored, func(s *raft.SnapshotMeta) bool { return s.Term == farTerm }) {
			t.Errorf("%s stored the snapshot: %v", receiver.name, err)
		}
	}
}

func TestAnchoredNodeRejectsForgedLog(t *testing.T) { simulate(t, testAnchoredNodeRejectsForgedLog) }

func testAnchoredNodeRejectsForgedLog(t *testing.T) {
	l, _, newcomer := signedLab(t, 3)
	leader := l.leader()
	from := leader.node.Load()
	newcomer.seeds = from.Members()
	newcomer.start()
	genesis := &command.Init{ClusterID: from.View().Cluster().ID, Name: "lab", Node: leader.nodeRecord(), Settings: l.settings, Format: l.format,
		Admin: command.PrincipalRecord{Name: "intruder", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}}
	data, err := (&command.Command{Header: leader.head(), Body: genesis}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	entry := &raft.Log{Index: 1, Term: farTerm, Type: raft.LogCommand, Data: data, AppendedAt: time.Now()}
	setDigest(entry)
	request := &raft.AppendEntriesRequest{RPCHeader: leader.rpcHeader(), Term: farTerm, Entries: []*raft.Log{entry}, LeaderCommitIndex: 1} //nolint:forbidigo // a request field, not Raft.CommitIndex
	err = from.transport.AppendEntries(newcomer.node.Load().serverID, "", request, new(raft.AppendEntriesResponse))
	if err == nil || !strings.Contains(err.Error(), errNeedsSnapshot.Error()) {
		t.Errorf("got %v, want %v", err, errNeedsSnapshot)
	}
	time.Sleep(time.Second)
	if newcomer.node.Load().View().Cluster() != nil {
		t.Error("the node applied the forged entry")
	}
}

// A node that cannot collect enough signatures keeps its log, which a lagging voter may need.
func TestSnapshotWithoutSignaturesIsDiscarded(t *testing.T) {
	simulate(t, testSnapshotWithoutSignaturesIsDiscarded)
}

func testSnapshotWithoutSignaturesIsDiscarded(t *testing.T) {
	l, _, newcomer := signedLab(t, 2)
	leader := l.leader()
	follower := l.others(leader, newcomer)[0]
	l.network.cut(peerPath, follower, leader)
	leader.node.Load().createSignedSnapshot(t.Context())
	n := follower.node.Load()
	<-n.snapshotJob.Load().done
	for m, want := range map[*member]int{leader: 1, follower: 0} {
		if files, err := os.ReadDir(filepath.Join(m.dir.Snapshots(), "snapshots")); err != nil || len(files) != want {
			t.Errorf("%s has the snapshots %v, want %d: %v", m.name, files, want, err)
		}
	}
	if first, err := n.logs.FirstIndex(); err != nil || first != 1 {
		t.Errorf("the follower's log begins at entry %d: %v", first, err)
	}
}

func TestScheduledSnapshotIsSigned(t *testing.T) { simulate(t, testScheduledSnapshotIsSigned) }

func testScheduledSnapshotIsSigned(t *testing.T) {
	l, voters, _ := signedLab(t, 2)
	for _, m := range voters {
		m.node.Load().snapshotAt.Store(time.Now().Add(-snapshotInterval).UnixMilli())
	}
	for _, m := range voters {
		n := m.node.Load()
		l.eventually("a snapshot on "+m.name, func() bool { return time.Since(n.LastSnapshotAt()) < time.Minute })
		if err := n.WriteSnapshot(t.Context(), new(bytes.Buffer)); err != nil {
			t.Fatal(err)
		}
		stored, err := n.fsm.Snapshots().List()
		if err != nil || len(stored) != 1 {
			t.Fatalf("%s has the snapshots %v: %v", m.name, stored, err)
		}
		_, file, err := n.fsm.Snapshots().Open(stored[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		r, err := snapshot.NewReader(file)
		if err == nil {
			err = r.Authenticate(n.SnapshotAnchor(), "", n.View(), stored[0].Index)
		}
		if err := errors.Join(err, file.Close()); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
}

// The replaced entry would be applied after a power failure, and could undo the switch to
// signed_changes=required.
func TestAppliedEntryIsNotReplacedOutOfOrder(t *testing.T) {
	simulate(t, testAppliedEntryIsNotReplacedOutOfOrder)
}

func testAppliedEntryIsNotReplacedOutOfOrder(t *testing.T) {
	l := newCluster(t, 3)
	leader := l.leader()
	follower := l.others(leader)[0]
	token, index := l.write()
	l.awaitRow(token, follower)
	to := follower.node.Load()
	entry := &raft.Log{Index: index - 1, Term: farTerm, Type: raft.LogNoop, AppendedAt: time.Now()}
	setDigest(entry)
	request := &raft.AppendEntriesRequest{RPCHeader: leader.rpcHeader(), Term: farTerm, Entries: []*raft.Log{entry},
		PrevLogEntry: index, PrevLogTerm: to.raft.CurrentTerm()}
	if err := leader.node.Load().transport.AppendEntries(to.serverID, "", request, new(raft.AppendEntriesResponse)); err == nil {
		t.Error("the request was accepted")
	}
	var stored raft.Log
	if err := to.logs.GetLog(entry.Index, &stored); err != nil || stored.Term == farTerm {
		t.Errorf("entry %d has term %d: %v", entry.Index, stored.Term, err)
	}
}
