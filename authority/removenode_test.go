package authority_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// raftServers is a membership whose configuration follows removals.
type raftServers struct{ *members }

func (r raftServers) RemoveServer(ctx context.Context, id string) error {
	if err := r.members.RemoveServer(ctx, id); err != nil {
		return err
	}
	delete(r.servers, id)
	return nil
}

// votingFixture is a cluster of voters that n1 leads.
type votingFixture struct {
	*fixture
	gossip ring

	// A probe can outlive the removal that started it, once a quorum has responded.
	isDown atomic.Pointer[func(name string) bool]
}

func (f *votingFixture) setDown(isDown func(name string) bool) { f.isDown.Store(&isDown) }

func buildVoters(t *testing.T, names ...string) *votingFixture {
	clock := ledgertest.NewClock()
	clock.Advance(time.Since(clock.Now()))
	l := ledgertest.New(t, ledgertest.WithClock(clock))
	f := &votingFixture{fixture: &fixture{t: t, ledger: l, members: &members{servers: map[string]bool{}}}}
	f.setDown(func(string) bool { return false })
	for _, id := range ledgertest.GenesisIn(t, l, command.MaxFormat, names...) {
		if !l.View().Node(id).Voter {
			l.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
		}
		f.members.servers[l.View().Node(id).ServerID()] = true
	}
	f.service = authority.New(authority.Config{Ledger: l, Members: raftServers{f.members}, Audit: &recorder{ledger: l}, Gossip: &f.gossip,
		Full: func() bool { return f.full }, Clock: clock.Now, Logger: slog.New(slog.DiscardHandler),
		ProbeVoter: func(_ context.Context, id lifecycle.NodeID) (responds, canVote bool) {
			up := !(*f.isDown.Load())(l.View().Node(id).Name)
			return up, up
		}})
	return f
}

func (f *votingFixture) remove(spec authority.RemoveSpec) error {
	spec.Patience = time.Minute
	_, err := f.service.RemoveNode(ctx, as("admin"), spec)
	return err
}

func (f *votingFixture) status(name string) lifecycle.NodeStatus {
	return f.ledger.View().NodeByName(name).Status
}

// refusedUnchanged requires that do is refused, and changes neither the state nor Raft's configuration.
func (f *votingFixture) refusedUnchanged(want state.Code, do func() error) {
	f.t.Helper()
	before := f.ledger.View().Position()
	code(f.t, do(), string(want))
	if f.ledger.View().Position() != before || len(f.members.calls) > 0 {
		f.t.Errorf("a refused request changed the cluster: %q", f.members.calls)
	}
}

func TestRemovalKeepsTheQuorum(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	f.setDown(func(name string) bool { return name == "node2" })
	for _, spec := range []authority.RemoveSpec{{Node: "node3"}, {Node: "node3", Lost: true}, {Node: "n1"}} {
		f.refusedUnchanged(state.NotReady, func() error { return f.remove(spec) })
	}
	for _, spec := range []authority.TokenSpec{{Replace: "node3"}, {Adopt: "node3"}} {
		f.refusedUnchanged(state.NotReady, func() error {
			_, _, err := f.service.CreateJoinToken(ctx, as("admin"), spec)
			return err
		})
	}

	err := f.remove(authority.RemoveSpec{Node: "node3", Compromised: true})
	code(t, err, string(state.NotReady))
	if f.status("node3") != lifecycle.Quarantined || len(f.members.calls) > 0 || !strings.Contains(err.Error(), "quarantined, but not removed") {
		t.Errorf("the compromised node is %s, after %q and the error %q", f.status("node3"), f.members.calls, err)
	}

	for _, name := range []string{"node2", "node3"} {
		if err := f.remove(authority.RemoveSpec{Node: name}); err != nil {
			t.Errorf("remove %s: %v", name, err)
		}
	}
}

func TestDemotionNoticesVoterThatHasJustFailed(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	f.setDown(func(name string) bool { return name == "node2" })
	f.refusedUnchanged(state.NotReady, func() error {
		_, err := f.service.DemoteNode(ctx, as("admin"), "node3", quorumRemains)
		return err
	})
}

func TestVoterFailsDuringRemoval(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	f.setDown(func(string) bool { return f.status("node3") == lifecycle.Quarantined })
	err := f.remove(authority.RemoveSpec{Node: "node3"})
	code(t, err, string(state.NotReady))
	if len(f.members.calls) > 0 || !strings.Contains(err.Error(), "quarantined, but not removed") {
		t.Errorf("got %q and the error %q", f.members.calls, err)
	}
}

func TestReplacementChecksAgainAtTheJoin(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	_, secret, err := f.service.CreateJoinToken(ctx, as("admin"), authority.TokenSpec{Replace: "node3"})
	if err != nil {
		t.Fatal(err)
	}
	f.setDown(func(name string) bool { return name == "node2" })
	record := newcomer("node4")
	proof := authority.JoinProof(authority.JoinMACKey(secret.Secret), f.ledger.View().Cluster().ID, record)
	f.refusedUnchanged(state.NotReady, func() error {
		_, err := f.service.Join(ctx, secret.ID, record, proof, "")
		return err
	})
}

func TestTwoRemovalsAtOnce(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3", "node4")
	f.setDown(func(name string) bool { return name == "node2" })
	var both sync.WaitGroup
	var errs [2]error
	for i, name := range []string{"node3", "node4"} {
		both.Go(func() { errs[i] = f.remove(authority.RemoveSpec{Node: name}) })
	}
	both.Wait()
	kept := f.status("node3") == lifecycle.Member || f.status("node4") == lifecycle.Member
	if (errs[0] == nil) == (errs[1] == nil) || !kept {
		t.Errorf("got the errors %v; node3 is %s, and node4 is %s", errs, f.status("node3"), f.status("node4"))
	}
}

func TestRemovalWaitsForAnotherOnesSignature(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3", "node4")
	first := as("admin")
	first.OffersSignature = true
	_, err := f.service.RemoveNode(ctx, first, authority.RemoveSpec{Node: "node3", Patience: time.Minute})
	if _, unsigned := errors.AsType[*authority.SignatureNeeded](err); !unsigned {
		t.Fatalf("got %v, want a request for a signature", err)
	}
	f.setDown(func(name string) bool { return name == "node2" })
	second := make(chan error, 1)
	go func() { second <- f.remove(authority.RemoveSpec{Node: "node4"}) }()
	time.Sleep(50 * time.Millisecond) // lets a removal that does not wait go first
	if err := f.remove(authority.RemoveSpec{Node: "node3"}); err != nil {
		t.Error(err)
	}
	code(t, <-second, string(state.NotReady))
	if f.status("node4") != lifecycle.Member {
		t.Errorf("the refused removal left node4 %s", f.status("node4"))
	}
}

func TestRemovalKeepsTheLastCopy(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	only := spec("only")
	only.Custody, only.Node = "singleton", "node3"
	if _, err := f.service.CreateKey(ctx, as("admin"), only); err != nil {
		t.Fatal(err)
	}
	f.bind("only", 1)
	f.ledger.Must(t, &command.ActivateVersion{Key: "only", Version: 1})
	f.create("everywhere")
	replace := func() error {
		_, _, err := f.service.CreateJoinToken(ctx, as("admin"), authority.TokenSpec{Replace: "node3"})
		return err
	}
	f.refusedUnchanged(state.IllegalTransition, func() error { return f.remove(authority.RemoveSpec{Node: "node3"}) })
	f.refusedUnchanged(state.IllegalTransition, replace)

	f.setDown(func(name string) bool { return name == "node3" })
	f.refusedUnchanged(state.IllegalTransition, func() error { return f.remove(authority.RemoveSpec{Node: "node3"}) })
	if err := errors.Join(replace(), f.remove(authority.RemoveSpec{Node: "node3", Lost: true}), f.remove(authority.RemoveSpec{Node: "node2"})); err != nil {
		t.Error(err)
	}
}

func TestFailedRemovalDoesNotClaimThatNothingWasDone(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	f.full = true
	if err := f.remove(authority.RemoveSpec{Node: "node3"}); !errors.Is(err, authority.ErrFull) || f.status("node3") != lifecycle.Member {
		t.Errorf("with a full disk, node3 is %s after the error %v", f.status("node3"), err)
	}
	f.full, f.members.fail = false, ledger.ErrNotLeader
	if err := f.remove(authority.RemoveSpec{Node: "node3"}); !errors.Is(err, ledger.ErrIndeterminate) {
		t.Errorf("node3 is %s after the error %v", f.status("node3"), err)
	}
}

func TestRemovalRotatesTheGossipKey(t *testing.T) {
	f := buildVoters(t, "n1", "node2", "node3")
	tasks := authority.NewLeaderTasks(f.service)
	for removed, name := range []string{"node3", "node2"} {
		tasks.RunDue(ctx, f.ledger.View())
		if f.gossip.drawn != removed {
			t.Fatalf("%d rotations after %d removals", f.gossip.drawn, removed)
		}
		if err := f.remove(authority.RemoveSpec{Node: name}); err != nil {
			t.Fatal(err)
		}
		tasks.RunDue(ctx, f.ledger.View())
	}
	if key := f.ledger.View().Cluster().GossipKey; key == nil || key.Generation != 2 {
		t.Errorf("after two removals, the gossip key is %+v", key)
	}
}
