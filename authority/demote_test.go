package authority_test

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func quorumRemains(*state.View, *lifecycle.Node) error { return nil }

func TestDemoteNode(t *testing.T) {
	f := build(t)
	demote := func(req authority.Request, name string) error {
		_, err := f.service.DemoteNode(ctx, req, name, quorumRemains)
		return err
	}
	code(t, demote(as("admin"), "n1"), "last_voter")
	code(t, demote(as("admin"), "node2"), "not_a_voter")
	f.ledger.Must(t, &command.SetNodeRoles{ID: f.node2, Voter: true, Signer: true})
	code(t, demote(as("op"), "node2"), "denied")
	code(t, demote(as("op"), "n1"), "denied")

	errQuorum := errors.New("no quorum")
	for _, name := range []string{"n1", "node2"} {
		if _, err := f.service.DemoteNode(ctx, as("admin"), name, func(*state.View, *lifecycle.Node) error { return errQuorum }); !errors.Is(err, errQuorum) {
			t.Errorf("%s without a quorum: got %v", name, err)
		}
		plan := as("admin")
		plan.DryRun = true
		if err := demote(plan, name); err != nil {
			t.Errorf("plan for %s: %v", name, err)
		}
	}
	outdated := as("admin")
	outdated.Read = "another digest"
	code(t, demote(outdated, "node2"), "precondition_failed")
	f.full = true
	if err := demote(as("admin"), "node2"); !errors.Is(err, authority.ErrFull) {
		t.Errorf("with a full disk: got %v", err)
	}
	f.full, f.members.fail = false, errDisk
	if err := demote(as("admin"), "node2"); !errors.Is(err, errDisk) {
		t.Errorf("when Raft fails: got %v", err)
	}
	f.members.fail = nil
	if len(f.members.calls) > 0 || len(f.ledger.View().Voters()) != 2 {
		t.Fatalf("refusals and plans changed the voters: Raft got %q", f.members.calls)
	}

	if err := demote(as("admin"), "n1"); !errors.Is(err, ledger.ErrNotLeader) {
		t.Errorf("the leader: got %v", err)
	}
	req := as("admin")
	for range 2 { // a retry gets the first outcome
		if err := demote(req, "node2"); err != nil {
			t.Fatal(err)
		}
	}
	n := f.ledger.View().Node(f.node2)
	if want := []string{"transfer ", "demote " + n.ServerID()}; !slices.Equal(f.members.calls, want) {
		t.Errorf("Raft got %q, want %q", f.members.calls, want)
	}
	if n.Voter || !n.Signs() || n.Vote != "" {
		t.Errorf("the demoted node is %+v", n)
	}
}

func TestUnsignedDemotionLeavesRaftAlone(t *testing.T) {
	_, nodes, m, s := newSignedVoters(t)
	for _, n := range nodes[:2] { // the leader and a follower
		if _, err := s.DemoteNode(ctx, as(ledgertest.Admin), n.Name, quorumRemains); !errors.As(err, new(*authority.SignatureNeeded)) || len(m.calls) > 0 {
			t.Errorf("%s: got %v, and Raft got %q", n.Name, err, m.calls)
		}
	}
}

func TestDemotionIsSignedForPerson(t *testing.T) {
	_, nodes, _, s := newSignedVoters(t)
	req := as(ledgertest.Admin)
	req.Caller.Person = "corp/ann@example.com"
	_, err := s.DemoteNode(ctx, req, nodes[2].Name, quorumRemains)
	if needed, ok := errors.AsType[*authority.SignatureNeeded](err); !ok || needed.Change.Person != req.Caller.Person {
		t.Errorf("got %#v", err)
	}
}

// Under signed_changes=required the leader restores a listed vote at once, except during a demotion.
func TestLeaderDoesNotUndoDemotion(t *testing.T) {
	l, nodes, m, _ := newSignedVoters(t)
	race := &racing{Ledger: l}
	s := authority.New(authority.Config{Ledger: race, Members: m, Audit: &recorder{ledger: l}, Clock: l.Clock().Now, Logger: slog.New(slog.DiscardHandler)})
	n, before, tasks := nodes[2], l.View(), authority.NewLeaderTasks(s)
	signed := l.SignedCommand(t, ledgertest.Admin, ledgertest.PrincipalKey(ledgertest.Admin), &command.SetNodeRoles{ID: n.ID, Signer: true})
	req := as(ledgertest.Admin)
	req.RequestID, req.Signature = signed.Header.RequestID, &authority.ChangeSignature{Armored: signed.Header.Signatures[0]}
	race.before = func() { // Raft has dropped the vote, and the entry is not proposed yet
		race.before, m.servers[n.ServerID()] = nil, false
		tasks.RunDue(ctx, before)
	}
	if _, err := s.DemoteNode(ctx, req, n.Name, quorumRemains); err != nil {
		t.Fatal(err)
	}
	tasks.RunDue(ctx, before) // it read the state before the demotion ended
	l.Clock().Advance(time.Hour)
	tasks.RunDue(ctx, l.View())
	if want := []string{"demote " + n.ServerID()}; !slices.Equal(m.calls, want) || l.View().Node(n.ID).Voter {
		t.Errorf("Raft got %q, want %q; the node is %+v", m.calls, want, l.View().Node(n.ID))
	}
}

// Without signed changes, the next leader finishes a demotion that reached only Raft. For the other
// case, see TestRaftConfigurationFollowsNodeTable.
func TestInterruptedDemotionIsRecorded(t *testing.T) {
	f := build(t)
	f.ledger.Must(t, &command.SetNodeRoles{ID: f.node2, Voter: true, Signer: true})
	v, tasks := f.ledger.View(), authority.NewLeaderTasks(f.service)
	f.members.servers = map[string]bool{v.NodeByName("n1").ServerID(): true, v.Node(f.node2).ServerID(): false}
	f.members.heard = map[lifecycle.NodeID]ledger.Heard{f.node2: {Verified: true, Steady: time.Hour}}
	for range 3 {
		tasks.RunDue(ctx, f.ledger.View())
		f.ledger.Clock().Advance(time.Minute)
	}
	if n := f.ledger.View().Node(f.node2); n.Voter || !n.Signer || len(f.members.calls) > 0 {
		t.Errorf("the node is %+v, and Raft got %q", n, f.members.calls)
	}
}

func TestLeaderRegionWithoutVoterWarns(t *testing.T) {
	f := build(t)
	n := f.ledger.View().NodeByName("n1")
	f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Region: "us-east"})
	for _, dryRun := range []bool{true, false} {
		req := as("admin")
		req.DryRun = dryRun
		r, err := f.service.SetSettings(ctx, req, 0, func(s lifecycle.Settings) (lifecycle.Settings, error) {
			s.LeaderRegions = []string{"us-esat", "us-east"}
			return s, nil
		})
		if err != nil || len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "lists us-esat, which has no voter") {
			t.Errorf("dry run %t: got %q, %v", dryRun, r.Warnings, err)
		}
	}
}
