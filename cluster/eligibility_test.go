package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// farTerm is higher than any term that elections in a test reach.
const farTerm = 1 << 20

func (m *member) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.node.Load().serverID), Addr: []byte(m.name)}
}

// wantRejected sends every Raft RPC from one member to another, which must reject them all.
func wantRejected(t *testing.T, from, to *member) {
	t.Helper()
	via, id, h := from.node.Load().transport.NetworkTransport, to.node.Load().serverID, from.rpcHeader()
	via.CloseStreams() // pooled connections may predate a restart
	for rpc, err := range map[string]error{
		"AppendEntries":   via.AppendEntries(id, "", &raft.AppendEntriesRequest{RPCHeader: h, Term: farTerm}, new(raft.AppendEntriesResponse)),
		"InstallSnapshot": via.InstallSnapshot(id, "", &raft.InstallSnapshotRequest{RPCHeader: h, SnapshotVersion: raft.SnapshotVersionMax + 1, Term: farTerm}, new(raft.InstallSnapshotResponse), strings.NewReader("")),
		"TimeoutNow":      via.TimeoutNow(id, "", &raft.TimeoutNowRequest{RPCHeader: h}, new(raft.TimeoutNowResponse)),
		"RequestVote":     via.RequestVote(id, "", &raft.RequestVoteRequest{RPCHeader: h, Term: farTerm, LeadershipTransfer: true}, new(raft.RequestVoteResponse)),
		"RequestPreVote":  via.RequestPreVote(id, "", &raft.RequestPreVoteRequest{RPCHeader: h, Term: farTerm}, new(raft.RequestPreVoteResponse)),
	} {
		if err == nil || !strings.Contains(err.Error(), "not eligible to lead") {
			t.Errorf("%s from %s to %s: got %v, want a rejection", rpc, from.name, to.name, err)
		}
	}
	if term := to.node.Load().raft.CurrentTerm(); term >= farTerm {
		t.Errorf("%s adopted term %d", to.name, term)
	}
}

// setStatus sets a member's status at the leader of among, and waits until all of among know it.
func (l *lab) setStatus(m *member, status lifecycle.NodeStatus, among ...*member) {
	l.t.Helper()
	for _, other := range among {
		l.eventually(fmt.Sprintf("%s knows that %s is %s", other.name, m.name, status), func() bool {
			has := func(at *member) bool {
				row := at.node.Load().View().Node(m.id)
				return row != nil && row.Status == status
			}
			if leader := l.leaderOf(among...); !has(leader) {
				if _, err := leader.propose(l.t.Context(), &command.SetNodeStatus{ID: m.id, Status: status, Reason: "test"}); err != nil {
					return false
				}
			}
			return has(other)
		})
	}
}

// elect makes m the leader of among.
func (l *lab) elect(m *member, among ...*member) {
	l.t.Helper()
	l.eventually(m.name+" leads", func() bool {
		leader := l.leaderOf(among...)
		if err := leader.node.Load().TransferLeadership(l.t.Context(), m.id); err != nil {
			return false
		}
		return leader == m
	})
}

func TestEligibilityByRoleAndStatus(t *testing.T) {
	// v: voter, n: non-voter, p: promoted in Raft only, d: drained voter, q: quarantined voter, r: removed
	for roles, want := range map[string]string{
		"vvn": "++-", "vvp": "+++", "vvd": "+++", "vvq": "++-", "vdq": "++-", "vvr": "++-", "vvvqq": "+++--",
		"q": "+", "vq": "++", "vqq": "+++", "vqqn": "+++-", "vqr": "++-",
	} {
		var rows []*lifecycle.Node
		var raftVoters []raft.ServerID
		for i, role := range roles {
			row := &lifecycle.Node{ID: lifecycle.NodeID(fmt.Sprint(i)), Status: lifecycle.Member, Voter: strings.ContainsRune("vdq", role)}
			switch role {
			case 'd':
				row.Status, row.DrainedUntil = lifecycle.Quarantined, 1
			case 'q':
				row.Status = lifecycle.Quarantined
			case 'r':
				row.Status = lifecycle.Removed
			}
			if role != 'n' {
				raftVoters = append(raftVoters, raft.ServerID(row.ServerID()))
			}
			rows = append(rows, row)
		}
		r := rosterOf(rows, raftVoters)
		for i, row := range rows {
			if got := r.eligible(row.ID); got != (want[i] == '+') {
				t.Errorf("%s: node %d: eligible = %v", roles, i, got)
			}
		}
	}
}

func TestNonvoterCannotLead(t *testing.T) { simulate(t, testNonvoterCannotLead) }

func testNonvoterCannotLead(t *testing.T) {
	l := newCluster(t, 3)
	replica := l.join()
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
	voter := l.others(replica, l.leader())[0]
	voter.node.Load().learnMembers(t.Context())
	wantRejected(t, replica, voter)

	// A node that has no state yet relies on its seeds.
	empty := l.newMember()
	empty.seeds = voter.node.Load().Members()
	empty.start()
	if err := empty.node.Load().checkEligible(replica.node.Load().serverID); !errors.Is(err, errIneligible) {
		t.Errorf("a new node checks the non-voter: %v", err)
	}
	if err := empty.node.Load().checkEligible(voter.node.Load().serverID); err != nil {
		t.Errorf("a new node checks a voter: %v", err)
	}
}

func TestQuarantinedLeaderIsDeposed(t *testing.T) { simulate(t, testQuarantinedLeaderIsDeposed) }

func testQuarantinedLeaderIsDeposed(t *testing.T) {
	l := newCluster(t, 3)
	old := l.leader()
	l.setStatus(old, lifecycle.Quarantined, l.all()...)
	token, _ := l.writeAmong(l.others(old)...)
	l.awaitRow(token, l.all()...)
	for _, m := range l.others(old) {
		wantRejected(t, old, m)
	}
	l.setStatus(old, lifecycle.Member, l.all()...)
	l.elect(old, l.all()...)
}

// The follower still accepts this leader, so only the leader's own transfer ends its term.
func TestQuarantinedLeaderOfTwoResigns(t *testing.T) { simulate(t, testQuarantinedLeaderOfTwoResigns) }

func testQuarantinedLeaderOfTwoResigns(t *testing.T) {
	l := newCluster(t, 2)
	old := l.leader()
	l.setStatus(old, lifecycle.Quarantined, l.all()...)
	token, _ := l.writeAmong(l.others(old)...)
	l.awaitRow(token, old)
}

func TestFullyQuarantinedClusterCanBeReleased(t *testing.T) {
	simulate(t, testFullyQuarantinedClusterCanBeReleased)
}

func testFullyQuarantinedClusterCanBeReleased(t *testing.T) {
	l := newCluster(t, 3)
	for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Member} {
		for _, m := range l.all() {
			l.setStatus(m, status, l.all()...)
		}
	}
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
}

func TestNewVoterNeedsTwoWitnesses(t *testing.T) { simulate(t, testNewVoterNeedsTwoWitnesses) }

func testNewVoterNeedsTwoWitnesses(t *testing.T) {
	l := newCluster(t, 3)
	spare := l.join()
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
	lagging := l.others(l.leader(), spare)[0]
	for _, m := range l.others(lagging) {
		l.network.cut(raftPath, m, lagging)
	}
	l.network.cut(raftPath, lagging, l.others(lagging)...)
	second := l.others(lagging, spare)[0]
	l.network.cut(bothPaths, lagging, second)
	l.network.cut(bothPaths, lagging, spare) // it cannot request a transfer
	l.promote(spare)
	l.elect(spare, l.others(lagging)...)
	token, _ = l.writeAmong(l.others(lagging)...)
	l.awaitRow(token, l.others(lagging)...)

	l.network.cut(0, spare, lagging)
	lagging.node.Load().learnMembers(t.Context())
	wantRejected(t, spare, lagging)

	l.network.cut(0, lagging, second)
	l.awaitRow(token, lagging)
}

func TestStaleWitnessCannotLiftQuarantine(t *testing.T) {
	simulate(t, testStaleWitnessCannotLiftQuarantine)
}

func testStaleWitnessCannotLiftQuarantine(t *testing.T) {
	l := newCluster(t, 3)
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
	leader := l.leader()
	suspect, witness := l.others(leader)[0], l.others(leader)[1]
	l.network.cut(raftPath, leader, witness)
	l.network.cut(raftPath, suspect, witness)
	l.network.cut(raftPath, witness, leader, suspect)
	l.setStatus(suspect, lifecycle.Quarantined, leader, suspect)
	l.network.cut(bothPaths, leader, suspect)
	l.eventually("the leader steps down", func() bool { return !leader.node.Load().Leadership().Self })
	leader.node.Load().learnMembers(t.Context())
	wantRejected(t, suspect, leader)
}

func TestSeedsOfOlderReleaseAdmitLeader(t *testing.T) {
	simulate(t, testSeedsOfOlderReleaseAdmitLeader)
}

func testSeedsOfOlderReleaseAdmitLeader(t *testing.T) {
	l := newCluster(t, 2)
	m := l.newMember()
	m.open()
	token, _ := l.write()
	l.must(&command.JoinNode{TokenID: token, Node: m.nodeRecord()})
	l.addServer(m, l.others(m)...)
	m.seeds = l.leader().node.Load().HandleMembers() // no roles and no index
	m.start()
	l.awaitRow(token, m)
}

func TestLaggardWithOneWitnessCatchesUp(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		token, _ := l.write()
		l.awaitRow(token, l.all()...)
		lost := l.leader()
		lagging, witness := l.others(lost)[0], l.others(lost)[1]
		lagging.stop()
		added := l.joinVia(lost, witness)
		l.promote(added)
		l.elect(added, lost, witness, added)
		if err := added.node.Load().RemoveServer(t.Context(), string(lost.node.Load().serverID)); err != nil {
			t.Fatal(err)
		}
		lost.stop()
		token, _ = l.writeAmong(witness, added)
		lagging.start()
		l.awaitRow(token, lagging)
	})
}

func TestRequestedTransferIsRestricted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		replica, leader := l.join(), l.leader()
		voter, suspect := l.others(leader)[0], l.others(leader)[1]
		l.setStatus(suspect, lifecycle.Quarantined, l.all()...)
		request := func(from, to *member, applied uint64) error {
			_, err := leader.node.Load().HandleReadIndex(t.Context(), from.id, ReadIndexReq{Report: Report{Node: from.id, Index: applied}, TransferTo: to.id})
			return err
		}
		for name, err := range map[string]error{
			"from a quarantined node": request(suspect, voter, 0),
			"to a quarantined node":   request(replica, suspect, 0),
			"to the requester":        request(voter, voter, 0),
			"from a current node":     request(replica, voter, leader.node.Load().View().Position().Index),
		} {
			if !errors.Is(err, errTransferDenied) {
				t.Errorf("%s: got %v", name, err)
			}
		}
		if err := request(replica, voter, 0); err != nil {
			t.Fatal(err)
		}
		l.leaderOf(voter)
		l.elect(leader, l.all()...)
		if err := request(replica, voter, 0); !errors.Is(err, errTransferDenied) {
			t.Errorf("second request: got %v", err)
		}
	})
}

// Only the released node itself can tell the lagging one about the release, which proves nothing.
func TestAcceptLeaderAfterMissedRelease(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		lost := l.leader()
		released, lagging := l.others(lost)[0], l.others(lost)[1]
		l.setStatus(released, lifecycle.Quarantined, l.all()...)
		lagging.stop()
		l.setStatus(released, lifecycle.Member, lost, released)
		lost.crash()
		lagging.start()
		lagging.node.Load().learnMembers(t.Context())
		wantRejected(t, released, lagging)

		lagging.stop()
		lagging.acceptLeader = released.id
		lagging.start()
		l.awaitFresh(lagging)

		lost.start()
		l.awaitFresh(lost)
		l.setStatus(released, lifecycle.Quarantined, l.all()...)
		wantRejected(t, released, lagging)
	})
}

func TestQuarantinedVoterSuppliesItsLog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		lost := l.leader()
		suspect, behind := l.others(lost)[0], l.others(lost)[1]
		l.setStatus(suspect, lifecycle.Quarantined, l.all()...)
		behind.stop()
		token, _ := l.writeAmong(lost)
		lost.crash()
		behind.start()
		time.Sleep(stallTimeouts * l.timeout / 2)
		wantRejected(t, suspect, behind)

		l.leaderOf(behind)
		if !behind.has(token) {
			t.Error("the new leader lacks an acknowledged write")
		}
		l.awaitFresh(behind)
		wantRejected(t, suspect, behind)
	})
}

// The demoted node has the longer log, so it denies the lagging voters its vote, but it no longer
// campaigns. They must not wait for it, although it responds and their own logs say that it votes.
func TestQuarantinedVoterSuppliesItsLogAfterMissedDemotion(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 5)
		lost := l.leader()
		others := l.others(lost)
		suspect, demoted, behind := others[0], others[1], others[2:]
		l.setStatus(suspect, lifecycle.Quarantined, l.all()...)
		for _, m := range behind {
			m.stop()
		}
		if err := lost.node.Load().DemoteVoter(t.Context(), string(demoted.node.Load().serverID)); err == nil {
			t.Fatal("two of the four remaining voters committed the demotion")
		}
		if demoted.node.Load().hasVote() {
			t.Fatal("the demotion has not reached the demoted node")
		}
		lost.crash()
		for _, m := range behind {
			m.start()
		}

		l.leaderOf(behind...)
		for _, m := range behind {
			l.awaitFresh(m)
			wantRejected(t, suspect, m)
		}
	})
}

// A quarantined voter must gain nothing from disrupting elections while the other voters are up.
func TestQuarantinedVoterIsRejectedWhileOthersRespond(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		replica, first := l.join(), l.leader()
		suspect, second := l.others(first)[0], l.others(first)[1]
		l.setStatus(suspect, lifecycle.Quarantined, l.all()...)
		l.network.cut(raftPath, first, second, suspect)
		l.network.cut(raftPath, second, first, suspect)
		l.network.split([]*member{replica}, []*member{first, second})
		time.Sleep(3 * stallTimeouts * l.timeout)
		for _, m := range l.others(suspect) {
			wantRejected(t, suspect, m)
		}
	})
}

// A voter that has missed its release does not list itself as eligible, but it votes for the others.
func TestQuarantinedVoterIsRejectedWhileReleasedVoterResponds(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 5)
		first := l.leader()
		others := l.others(first)
		suspect, released, second, down := others[0], others[1], others[2], others[3]
		l.setStatus(released, lifecycle.Quarantined, l.all()...)
		released.stop()
		l.setStatus(released, lifecycle.Member, l.others(released)...)
		l.setStatus(suspect, lifecycle.Quarantined, l.others(released)...)
		down.stop()
		l.network.cut(raftPath, first, second, suspect, released)
		l.network.cut(raftPath, second, first, suspect, released)
		released.start()
		wantNotStalled(t, l, first, second)
		wantRejected(t, suspect, first)
		wantRejected(t, suspect, second)
	})
}

// A demotion that was never committed keeps a node from campaigning, but not from voting.
func TestQuarantinedVoterIsRejectedDespiteUncommittedDemotion(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 5)
		lost := l.leader()
		others := l.others(lost)
		suspect, demoted, first, second := others[0], others[1], others[2], others[3]
		l.setStatus(suspect, lifecycle.Quarantined, l.all()...)
		for range 2 { // the demoted node must store a commit index that includes the quarantine
			token, _ := l.write()
			l.awaitRow(token, l.all()...)
			time.Sleep(5 * l.timeout)
		}
		remaining := []*member{suspect, first, second}
		for _, m := range remaining {
			m.stop()
		}
		if err := lost.node.Load().DemoteVoter(t.Context(), string(demoted.node.Load().serverID)); err == nil {
			t.Fatal("one of the four remaining voters committed the demotion")
		}
		if demoted.node.Load().hasVote() {
			t.Fatal("the demotion has not reached the demoted node")
		}
		lost.crash()
		demoted.stop()
		for _, m := range remaining {
			m.start()
		}
		l.writeAmong(first, second)

		first.stop()
		second.stop()
		l.network.cut(raftPath, first, second, suspect, demoted)
		l.network.cut(raftPath, second, first, suspect, demoted)
		for _, m := range []*member{demoted, first, second} {
			m.start()
		}
		wantNotStalled(t, l, first, second)
	})
}

// wantNotStalled requires that the members never come close to accepting a quarantined leader.
func wantNotStalled(t *testing.T, l *lab, members ...*member) {
	t.Helper()
	for range 3 * stallTimeouts {
		time.Sleep(l.timeout)
		for _, m := range members {
			n := m.node.Load()
			if stalled := n.eligibility.stalledFor(n.Elapsed()); stalled > stallTimeouts*l.timeout/2 {
				t.Fatalf("%s has been stalled for %s, although a majority responds", m.name, stalled)
			}
		}
	}
}

// The lagging voters count three of five, but the third has the longer log, and counts two of four.
func TestAcceptLeaderWhenVotersCountDifferently(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 5)
		lost := l.leader()
		others := l.others(lost)
		suspect, current, demoted, behind := others[0], others[1], others[2], others[3]
		l.setStatus(suspect, lifecycle.Quarantined, l.all()...)
		server := demoted.node.Load().serverID
		demoted.stop()
		behind.stop()
		if err := lost.node.Load().DemoteVoter(t.Context(), string(server)); err != nil {
			t.Fatal(err)
		}
		current.stop()
		if _, err := lost.propose(t.Context(), l.joinToken()); err == nil { // it reaches only the suspect
			t.Fatal("two of four voters committed a write")
		}
		lost.crash()
		behind.acceptLeader = suspect.id
		for _, m := range []*member{current, demoted, behind} {
			m.start()
		}

		l.leaderOf(current, behind)
		l.awaitFresh(behind)
		wantRejected(t, suspect, behind)
	})
}
