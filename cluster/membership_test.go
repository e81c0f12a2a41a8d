package cluster

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestTransferLeadership(t *testing.T) { simulate(t, testTransferLeadership) }

func testTransferLeadership(t *testing.T) {
	l := newCluster(t, 3)
	spare := l.join()
	leader := l.leader()
	n := leader.node.Load()
	target := l.others(leader, spare)[0]
	if err := n.TransferLeadership(t.Context(), leader.id); err != nil || l.leader() != leader {
		t.Errorf("to itself: %v", err)
	}
	if err := n.TransferLeadership(t.Context(), "nobody"); err == nil {
		t.Error("to nobody")
	}
	if err := n.TransferLeadership(t.Context(), spare.id); err == nil {
		t.Error("to a node without a vote")
	}
	if l.leader() != leader {
		t.Fatal("a refused transfer moved leadership")
	}
	if err := target.node.Load().TransferLeadership(t.Context(), ""); !errors.Is(err, ledger.ErrNotLeader) {
		t.Errorf("by a follower: %v", err)
	}
	l.eventually("the transfer", func() bool {
		from := l.leader() // a transfer that took too long may come about all the same
		if from == target {
			return true
		}
		if from.node.Load().TransferLeadership(t.Context(), target.id) != nil {
			return false
		}
		if at := from.node.Load().Leadership(); at.Self && at.Leader == from.id {
			t.Errorf("returned while %+v", at)
		}
		return true
	})
	l.eventually("a transfer to any", func() bool {
		from := l.leader()
		return from.node.Load().TransferLeadership(t.Context(), "") == nil && l.leader() != from
	})
	l.write()
}

func TestTransferLeadershipFailsOnReelection(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 2)
		leader := l.leader()
		target := l.others(leader)[0]
		l.network.cut(raftPath, target, leader) // the target starts an election, but cannot request votes
		err := leader.node.Load().TransferLeadership(t.Context(), target.id)
		if !errors.Is(err, ledger.ErrReelected) {
			t.Errorf("TransferLeadership = %v, want %v", err, ledger.ErrReelected)
		}
		l.network.heal()
		l.elect(target, l.all()...)
	})
}

func TestMembershipChangeDuringTransferIsRetryable(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		n, target := leader.node.Load(), l.others(leader)[0]
		server := string(target.node.Load().serverID)
		l.network.cut(raftPath, leader, target)
		l.write() // the transfer waits for the target to receive this entry
		transfer := make(chan error, 1)
		go func() { transfer <- n.TransferLeadership(t.Context(), target.id) }()
		synctest.Wait()
		for name, err := range map[string]error{
			"AddNonvoter": n.AddNonvoter(t.Context(), server, target.name), "DemoteVoter": n.DemoteVoter(t.Context(), server),
			"RemoveServer": n.RemoveServer(t.Context(), server), "TransferLeadership": n.TransferLeadership(t.Context(), ""),
		} {
			if !errors.Is(err, ledger.ErrNotLeader) {
				t.Errorf("%s = %v, want %v", name, err, ledger.ErrNotLeader)
			}
		}
		<-transfer
		l.network.heal()
	})
}

func TestMembershipIsRepeatable(t *testing.T) { simulate(t, testMembershipIsRepeatable) }

func testMembershipIsRepeatable(t *testing.T) {
	l := newCluster(t, 2)
	m := l.join()
	n := l.leader().node.Load()
	server := string(m.node.Load().serverID)
	vote := func(want, member bool) {
		t.Helper()
		servers, err := n.Servers()
		if got, ok := servers[server]; err != nil || got != want || ok != member {
			t.Errorf("has a vote: %v, is there: %v, %v", got, ok, err)
		}
	}
	for range 2 {
		if err := n.AddVoter(t.Context(), server, m.name); err != nil {
			t.Fatal(err)
		}
		vote(true, true)
	}
	if err := n.AddNonvoter(t.Context(), server, m.name); err != nil {
		t.Error(err)
	}
	vote(true, true) // being let in again takes nothing away
	for range 2 {
		if err := n.DemoteVoter(t.Context(), server); err != nil {
			t.Error(err)
		}
		vote(false, true)
	}
	for range 2 {
		if err := n.RemoveServer(t.Context(), server); err != nil {
			t.Error(err)
		}
		vote(false, false)
	}
	f := l.others(l.leader(), m)[0].node.Load()
	for name, err := range map[string]error{
		"AddNonvoter": f.AddNonvoter(t.Context(), server, m.name), "AddVoter": f.AddVoter(t.Context(), server, m.name),
		"DemoteVoter": f.DemoteVoter(t.Context(), server), "RemoveServer": f.RemoveServer(t.Context(), server),
	} {
		if !errors.Is(err, ledger.ErrNotLeader) {
			t.Errorf("%s on a follower: %v", name, err)
		}
	}
}

// TestRemovedNodeCannotDisturb: it was cut off when it was removed, so it does not
// know, and goes on standing for election.
func TestRemovedNodeCannotDisturb(t *testing.T) { simulate(t, testRemovedNodeCannotDisturb) }

func testRemovedNodeCannotDisturb(t *testing.T) {
	l := newCluster(t, 3)
	leader := l.leader()
	out := l.others(leader)[0]
	rest := l.others(out)
	server := string(out.node.Load().serverID)
	l.network.isolate(out, true)
	for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
		l.mustAmong(&command.SetNodeStatus{ID: out.id, Status: status}, rest...)
	}
	l.eventually("the removal", func() bool { return l.leaderOf(rest...).node.Load().RemoveServer(t.Context(), server) == nil })
	token, _ := l.writeAmong(rest...)
	l.awaitRow(token, rest...)
	for _, m := range rest {
		n := m.node.Load()
		if _, known := n.AddressOf(out.id); known || n.Member(out.id) || n.memberServer(out.node.Load().serverID) || len(n.Members()) != 2 {
			t.Errorf("%s still takes the removed node for a member", m.name)
		}
	}
	l.network.heal()
	l.network.cut(peerPath, out, rest...) // else it hears that it was removed, and stops
	term := l.leaderOf(rest...).node.Load().Leadership().Term
	refused := func() int { return l.record.count("is not a member") }
	before := refused()
	l.eventually("the removed node stands for election and is refused", func() bool { return refused() > before+1 })
	token, _ = l.writeAmong(rest...)
	if got := l.leaderOf(rest...).node.Load().Leadership().Term; got != term {
		t.Errorf("the term changed from %d to %d", term, got)
	}
	if out.has(token) {
		t.Error("the removed node is still told")
	}
	refusesLinearizable(t, out)
}

// TestRemovedNodeStops: it was off when it was removed. One node that says so, or several
// that say nothing, do not stop it; the majority of those it knows does.
func TestRemovedNodeStops(t *testing.T) { simulate(t, testRemovedNodeStops) }

func testRemovedNodeStops(t *testing.T) {
	l := newCluster(t, 3)
	leader := l.leader()
	out := l.others(leader)[0]
	rest := l.others(out)
	server := string(out.node.Load().serverID)
	known, _ := l.write()
	l.awaitRow(known, out) // and with it who votes
	out.stop()
	for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
		l.mustAmong(&command.SetNodeStatus{ID: out.id, Status: status}, rest...)
	}
	l.eventually("the removal", func() bool { return l.leaderOf(rest...).node.Load().RemoveServer(t.Context(), server) == nil })
	token, _ := l.writeAmong(rest...)
	l.awaitRow(token, rest...)
	l.network.cut(peerPath, out, rest[0])
	out.start()
	l.eventually("it hears one", func() bool { return strings.Contains(l.record.String(), "some say that this node was removed") })
	if why := out.why(); why != nil {
		t.Fatalf("one node out of two has stopped it: %v", why)
	}
	l.network.heal()
	l.eventually("it stops", func() bool { return errors.Is(out.why(), errRemoved) })
	if says := out.why().Error(); !strings.Contains(says, "chancery node token") || !strings.Contains(says, rest[0].name) || !strings.Contains(says, rest[1].name) {
		t.Errorf("it says %q", says)
	}
	for _, m := range rest {
		if m.why() != nil {
			t.Errorf("%s has stopped too: %v", m.name, m.why())
		}
	}
}

func refusesLinearizable(t *testing.T, m *member) {
	t.Helper()
	if s, err := m.read(linearizable); err == nil || s.Fresh {
		t.Errorf("linearizable read on %s: %v, %v", m.name, s.Fresh, err)
	}
}

// TestStrandedFollower: while it was away a node that it has never heard of joined
// and came to lead. It refuses that node until it has asked those it knows.
func TestStrandedFollower(t *testing.T) { simulate(t, testStrandedFollower) }

func testStrandedFollower(t *testing.T) {
	l := newCluster(t, 3)
	away := l.others(l.leader())[0]
	away.stop()
	rest := l.others(away)
	joined := l.joinVia(rest...)
	server := string(joined.node.Load().serverID)
	l.eventually("a vote", func() bool {
		return l.leaderOf(rest...).node.Load().AddVoter(t.Context(), server, joined.name) == nil
	})
	l.eventually("the new node leads", func() bool {
		_ = l.leaderOf(append(rest, joined)...).node.Load().TransferLeadership(t.Context(), joined.id) // tried again until it leads
		return joined.node.Load().Leadership().Ready
	})
	token, _ := l.writeAmong(joined)
	away.start()
	if away.node.Load().Member(joined.id) {
		t.Fatal("it knows the new node: this test shows nothing")
	}
	l.awaitRow(token, away)
	l.awaitFresh(away)
	if _, kept := away.node.Load().peers.seed(joined.id); kept {
		t.Error("what it was told outlives what it knows")
	}
}

func TestHintsOnlyMoveAddresses(t *testing.T) { simulate(t, testHintsOnlyMoveAddresses) }

func testHintsOnlyMoveAddresses(t *testing.T) {
	l := newCluster(t, 2)
	m := l.leader()
	n := m.node.Load()
	other := l.others(m)[0]
	if addr, ok := n.AddressOf(other.id); !ok || addr != other.name {
		t.Errorf("%q, %v", addr, ok)
	}
	m.hint.Store("elsewhere")
	if addr, ok := n.AddressOf(other.id); !ok || addr != "elsewhere" {
		t.Errorf("%q, %v", addr, ok)
	}
	if n.Member("stranger") {
		t.Error("gossip made a member")
	}
	// Nobody is there. What is connected stays; what is not, comes back with the truth.
	m.hint.Store("")
	l.write()
}

func TestFailedTransfersDoNotBlockWrites(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		down, other := l.others(leader)[0], l.others(leader)[1]
		down.stop()
		l.writeAmong(leader)
		time.Sleep(30 * time.Second) // Raft now retries the stopped node every 10 s
		for range 5 {
			if err := leader.node.Load().TransferLeadership(t.Context(), down.id); err == nil {
				t.Fatal("transferred leadership to a stopped node")
			}
			time.Sleep(pollInterval)
			if _, err := leader.propose(t.Context(), l.joinToken()); err != nil {
				t.Fatalf("write after a failed transfer: %v", err)
			}
		}
		l.elect(other, leader, other)
	})
}

// The target of a transfer loses its election, and hears from the winner just before that one crashes.
func TestElectionAfterLostTransfer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		behind, other := l.others(leader)[0], l.others(leader)[1]
		l.network.cut(entryPath, leader, behind)
		l.network.cut(raftPath, behind, leader, other)
		token, _ := l.writeAmong(leader)

		via, to := leader.node.Load().transport, behind.node.Load()
		via.CloseStreams()
		if err := via.TimeoutNow(to.serverID, "", &raft.TimeoutNowRequest{RPCHeader: leader.rpcHeader()}, new(raft.TimeoutNowResponse)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: leader.rpcHeader(), Term: to.raft.CurrentTerm()}
		if err := via.AppendEntries(to.serverID, "", heartbeat, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if _, ok := to.candidateWithLeader(); !ok {
			t.Fatal("Raft no longer keeps a candidate's leader; forgetLeader may be obsolete")
		}
		leader.crash()
		l.network.heal()
		l.leaderOf(other)
		l.awaitRow(token, behind)
	})
}
