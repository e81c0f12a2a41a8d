package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// faultyLeader has a real history under signed_changes=required, and sends a follower that has missed
// it whatever parts it likes. The honest leader cannot reach that follower.
type faultyLeader struct {
	t              *testing.T
	sender, victim *member
	term           uint64     // of the history
	applied        uint64     // by the victim
	log            []raft.Log // by index
	snapshots      [2]signedSnapshot
}

type signedSnapshot struct {
	meta *raft.SnapshotMeta
	data []byte
}

// newFaultyLeader creates a history of two snapshots, with the given number of entries before each
// and after the last.
func newFaultyLeader(t *testing.T, entries int) *faultyLeader {
	l := newCluster(t, 3)
	l.setSignedChanges(lifecycle.SignaturesRequired, l.all()...)
	leader := l.leader()
	f := &faultyLeader{t: t, sender: l.others(leader)[0], victim: l.others(leader)[1]}
	n := leader.node.Load()
	l.network.cut(bothPaths, leader, f.victim)
	f.term, f.applied = n.raft.CurrentTerm(), f.victim.node.Load().View().Position().Index
	f.log = make([]raft.Log, 1)
	write := func() {
		var last uint64
		for range entries {
			last = l.mustAmong(&command.MarkCheckpoint{}, leader).Index
		}
		for index := uint64(len(f.log)); index <= last; index++ {
			f.log = append(f.log, raft.Log{})
			if err := n.logs.GetLog(index, &f.log[index]); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i := range f.snapshots {
		write()
		index := l.mustAmong(&command.MarkCheckpoint{Snapshot: true}, leader).Index
		var list []*raft.SnapshotMeta
		l.eventually("a signed snapshot", func() bool {
			list, _ = n.fsm.Snapshots().List()
			return len(list) > 0 && list[0].Index == index
		})
		meta, r, err := n.fsm.Snapshots().Open(list[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		f.snapshots[i] = signedSnapshot{meta, data}
	}
	write()
	return f
}

func (f *faultyLeader) last() uint64 { return uint64(len(f.log) - 1) }

// send sends and commits the entries in (after, through]. edit may change each.
func (f *faultyLeader) send(after, through uint64, edit func(*raft.Log)) {
	request := &raft.AppendEntriesRequest{RPCHeader: f.sender.rpcHeader(), Term: farTerm, PrevLogEntry: after, PrevLogTerm: f.log[after].Term,
		LeaderCommitIndex: through} //nolint:forbidigo // a request field, not Raft.CommitIndex
	for _, entry := range f.log[after+1 : through+1] {
		if edit != nil {
			edit(&entry)
			setDigest(&entry)
		}
		request.Entries = append(request.Entries, &entry)
	}
	// The victim may reject it.
	_ = f.sender.node.Load().transport.AppendEntries(f.victim.node.Load().serverID, "", request, new(raft.AppendEntriesResponse))
}

// install sends a snapshot. edit may change the request, which no voter has signed.
func (f *faultyLeader) install(i int, edit func(*raft.InstallSnapshotRequest)) {
	s := f.snapshots[i]
	request := &raft.InstallSnapshotRequest{RPCHeader: f.sender.rpcHeader(), SnapshotVersion: s.meta.Version, Term: farTerm, Size: s.meta.Size,
		LastLogIndex: s.meta.Index, LastLogTerm: s.meta.Term, Configuration: raft.EncodeConfiguration(s.meta.Configuration), ConfigurationIndex: s.meta.ConfigurationIndex}
	if edit != nil {
		edit(request)
	}
	// The victim may reject it.
	_ = f.sender.node.Load().transport.InstallSnapshot(f.victim.node.Load().serverID, "", request, new(raft.InstallSnapshotResponse), bytes.NewReader(s.data))
}

// wantVictimIntact checks that the victim still runs, and that it starts with the same state after a
// restart and after a power failure. It returns the index of that state.
func (f *faultyLeader) wantVictimIntact() uint64 {
	f.t.Helper()
	m := f.victim
	time.Sleep(2 * commitSyncEvery)
	if err := m.why(); err != nil {
		f.t.Fatalf("the follower stopped: %v", err)
	}
	m.lab.network.isolate(m, true)
	applied := m.node.Load().View().Position().Index
	for _, stop := range []func(){m.stop, m.cutPower} {
		stop()
		m.start()
		if got := m.node.Load().View().Position().Index; got < applied {
			f.t.Fatalf("the follower had applied entry %d, and starts at entry %d", applied, got)
		}
	}
	return applied
}

func entryInTerm(term uint64) func(*raft.Log) { return func(l *raft.Log) { l.Term = term } }

func snapshotInTerm(term uint64) func(*raft.InstallSnapshotRequest) {
	return func(r *raft.InstallSnapshotRequest) { r.LastLogTerm = term }
}

func TestFaultyLeaderCannotDamageTheLog(t *testing.T) {
	const backlog = 200 // entries that the state is still applying when the next request arrives
	for _, tc := range []struct {
		name    string
		entries int
		attack  func(*faultyLeader)
	}{
		{"truncate entries that are being applied", backlog, func(f *faultyLeader) {
			f.send(f.applied, f.last(), nil)
			f.send(f.last()-3, f.last()-2, entryInTerm(farTerm))
		}},
		{"contradict entries that are being applied", backlog, func(f *faultyLeader) {
			f.send(f.applied, f.last(), nil)
			f.install(1, snapshotInTerm(farTerm))
		}},
		{"store entries that contradict the snapshot", 3, func(f *faultyLeader) {
			f.install(0, nil)
			f.send(0, f.snapshots[1].meta.Index-1, entryInTerm(farTerm)) // a later snapshot would replace the first
		}},
		{"send a newer snapshot with an older term", 3, func(f *faultyLeader) {
			f.install(0, nil)
			f.install(1, snapshotInTerm(f.term-1))
		}},
		{"send entries with an older term", 3, func(f *faultyLeader) {
			f.install(0, nil)
			f.send(f.snapshots[0].meta.Index, f.last(), entryInTerm(f.term-1))
			if last, err := f.victim.node.Load().logs.LastIndex(); err != nil || last != 0 {
				f.t.Errorf("the follower stored entries up to %d: %v", last, err)
			}
		}},
		{"send an unknown type of entry", 3, func(f *faultyLeader) {
			f.send(f.applied, f.last(), func(l *raft.Log) { l.Type = 99 })
		}},
		{"send a malformed configuration", 3, func(f *faultyLeader) {
			f.send(f.applied, f.last(), func(l *raft.Log) { l.Type, l.Data = raft.LogConfiguration, []byte{0xc1} })
			f.install(0, func(r *raft.InstallSnapshotRequest) { r.Configuration = []byte{0xc1} })
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				f := newFaultyLeader(t, tc.entries)
				tc.attack(f)
				f.wantVictimIntact()
			})
		})
	}
}

// Several connections send parts of the history at random. With odd seeds, some have a false term.
func TestFaultyLeaderRepeatsAndReordersMessages(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				f, lies := newFaultyLeader(t, 8), seed%2 == 1
				var senders sync.WaitGroup
				for connection := range uint64(3) {
					senders.Go(func() {
						random := rand.New(rand.NewPCG(seed, connection))
						for range 40 {
							after, term := random.Uint64N(f.last()), f.term
							through := after + 1 + random.Uint64N(f.last()-after)
							if lies && random.IntN(4) == 0 {
								term = f.term - 1 + random.Uint64N(4)
							}
							switch {
							case random.IntN(4) == 0:
								f.install(random.IntN(len(f.snapshots)), snapshotInTerm(term))
							case term == f.term:
								f.send(after, through, nil)
							default:
								f.send(after, through, entryInTerm(term))
							}
						}
					})
				}
				senders.Wait()
				f.send(f.applied, f.last(), nil)
				if applied := f.wantVictimIntact(); !lies && applied != f.last() {
					t.Errorf("the follower is at entry %d, want %d", applied, f.last())
				}
			})
		})
	}
}

// Followers accept any Raft configuration, because every signed majority counts the node table.
func TestFaultyLeaderGainsNothingAsOnlyRaftVoter(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		l.setSignedChanges(lifecycle.SignaturesRequired, l.all()...)
		leader := l.leader()
		n, follower := leader.node.Load(), l.others(leader)[0]
		for _, m := range l.others(leader) {
			if err := n.DemoteVoter(t.Context(), string(m.node.Load().serverID)); err != nil {
				t.Fatal(err)
			}
		}
		l.eventually("one Raft voter", func() bool { return len(follower.node.Load().voters()) == 1 })

		v, head := n.View(), leader.head()
		rescue := command.Rescue{Name: "intruder", Cert: ledgertest.KeyHash(ledgertest.PrincipalKey("intruder")), At: head.At}
		reading := command.ClockReading{Node: leader.id, At: head.At.Add(30 * lifecycle.Day)}
		checkpoint := &command.RecordCheckpoint{MarkIndex: 1, LogSize: 1, Root: make([]byte, 32), Digest: make([]byte, 32), Voters: []lifecycle.NodeID{leader.id}}
		for _, tc := range []struct {
			body      command.Body
			statement []byte
		}{
			{rescue.Command(), rescue.Statement(v.Cluster())},
			{&command.AdvanceClock{Readings: []command.ClockReading{reading}}, reading.Statement(v.Cluster())},
			{checkpoint, checkpoint.Statement(v.Cluster())},
		} {
			signature, err := sshsign.SignWith(leader.key, command.NodeNamespace, tc.statement)
			if err != nil {
				t.Fatal(err)
			}
			head.Actor, head.Signatures = "node:"+leader.name, [][]byte{signature}
			o, err := n.Propose(t.Context(), &command.Command{Header: head, Body: tc.body})
			if err != nil || o.Code == state.OK || !strings.Contains(o.Detail, "1 of 3 voters") {
				t.Fatalf("%s: got %+v, %v", tc.body.Kind(), o, err)
			}
			l.awaitIndex(o.Index, follower)
		}
		if err := sendSnapshot(t, leader, follower); err == nil || !strings.Contains(err.Error(), "too few of the voters") {
			t.Errorf("a snapshot that only the leader signed: got %v", err)
		}
		if got := follower.node.Load().View(); got.Principal(rescue.Name) != nil || got.Clock() >= reading.At || len(got.Voters()) != 3 {
			t.Errorf("the follower has %d voters, the clock %s and the admin %+v", len(got.Voters()), got.Clock(), got.Principal(rescue.Name))
		}
	})
}
