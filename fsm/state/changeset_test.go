package state_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const setNumber = 9000

func (f *fixture) openingPart(n int, body command.Body) *command.OpenProposal {
	c := f.opening(n, body)
	c.Part = true
	return c
}

// openingSet opens the parts with the numbers from 0 on, and returns the command that combines them.
func (f *fixture) openingSet(parts []command.Body, later ...command.Body) *command.OpenChangeSet {
	f.Helper()
	set := &command.OpenChangeSet{ID: pid(setNumber), Reason: "because", ExpiresAt: f.l.Clock().At().Add(lifecycle.DefaultProposalLife)}
	for n, body := range parts {
		f.ok(f.openingPart(n, body))
		set.Parts = append(set.Parts, pid(n))
	}
	for _, body := range later {
		set.Later = append(set.Later, command.PlanOf(body))
	}
	return set
}

func newSigners(n int) (bodies []command.Body) {
	for i := range n {
		bodies = append(bodies, serviceWith(fmt.Sprintf("n%d", i), lifecycle.Signer))
	}
	return bodies
}

func TestOneApprovalCoversAChangeSet(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	parts := newSigners(command.MaxOpenOfOne + 1)
	f.ok(f.openingSet(parts))
	for i := range parts {
		if !slices.Contains(f.proposal(setNumber).Intent, fmt.Sprintf("principal: n%d", i)) {
			t.Errorf("the approver does not see n%d", i)
		}
	}
	f.ok(f.openingPart(500, serviceWith("outside", lifecycle.Admin)))
	f.no(state.NotApproved, f.execution(0, parts[0]))
	f.no(state.Invalid, f.approval(0, ed25519Key("alice")))
	f.no(state.Invalid, &command.WithdrawProposal{Proposal: pid(0)})
	f.approvedBy(setNumber, "alice")

	f.no(state.NotApproved, f.execution(500, serviceWith("outside", lifecycle.Admin)))
	f.no(state.IntentMismatch, f.execution(0, serviceWith("n0", lifecycle.Admin)))
	f.no(state.NotApproved, f.execution(1, parts[1]))
	for n, body := range parts {
		f.status(setNumber, lifecycle.ProposalApproved)
		f.ok(f.execution(n, body))
	}
	f.status(setNumber, lifecycle.ProposalExecuted)
}

func TestChangeSetMeetsEveryRule(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	parts := append(newSigners(1), f.settings(func(s *lifecycle.Settings) { s.MaxTokenTTL = lifecycle.Day }))
	f.ok(f.openingSet(parts))
	f.approvedBy(setNumber, "alice")
	f.status(setNumber, lifecycle.ProposalOpen)
	f.no(state.NotApproved, f.execution(0, parts[0]))
	f.approvedBy(setNumber, "bob")
	f.ok(f.execution(0, parts[0]))
	f.ok(f.execution(1, parts[1]))
}

func TestPartsEndWithTheirSet(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	parts := newSigners(2)
	f.ok(f.openingSet(parts))
	f.approvedBy(setNumber, "alice")
	f.ok(&command.WithdrawProposal{Proposal: pid(setNumber)})
	f.no(state.ProposalNotOpen, f.execution(0, parts[0]))
	if open := f.l.View().Proposals(); len(open) != 0 {
		t.Errorf("%d proposals are still open", len(open))
	}
}

func TestChangeSetTakesOnlyOwnParts(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	set := f.openingSet(newSigners(1))
	f.refused(state.Invalid, "carol", set)
	f.ok(set)
	again := *set
	again.ID = pid(setNumber + 1)
	f.no(state.Invalid, &again)
}

func TestLaterChangeIsApprovedOnceForItsRequester(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	provider, login := github(idpKey("a")), job(t, "job", "github sub=main")
	token := serviceWith("second", lifecycle.Signer)
	f.ok(f.openingSet([]command.Body{provider}, login, token))
	f.approvedBy(setNumber, "alice")
	f.ok(f.opening(1, token))
	f.status(1, lifecycle.ProposalOpen) // it must not overtake the parts
	f.ok(f.execution(0, provider))

	f.ok(f.opening(2, job(t, "job", "github sub=other")))
	f.status(2, lifecycle.ProposalOpen)
	f.as("carol", f.opening(3, login))
	f.status(3, lifecycle.ProposalOpen)

	f.ok(f.opening(4, login))
	f.ok(f.opening(5, login))
	f.status(5, lifecycle.ProposalOpen)
	f.ok(f.execution(4, login))
	f.ok(f.opening(6, token))
	f.ok(f.execution(6, token))
	f.status(setNumber, lifecycle.ProposalExecuted)
}

func TestLaterChangeIsVoidAfterItsObjectChanges(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	parts := newSigners(1)
	withKey := serviceWith("release", lifecycle.Signer)
	withKey.Replace, withKey.Principal.SSHKeys = true, []string{ed25519Key("release").line()}
	f.ok(f.openingSet(parts, withKey))
	f.approvedBy(setNumber, "alice")
	f.ok(f.execution(0, parts[0]))
	f.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "release", Kind: lifecycle.Service}, Replace: true})
	f.ok(f.opening(1, withKey))
	f.status(1, lifecycle.ProposalOpen)
}

// A later change is not validated like an entry, so Apply must cope with an empty one of every kind.
func TestEmptyLaterChangesDoNotStopANode(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	var later []command.Body
	for kind := range command.Kind(1000) {
		if _, _, _, ok := command.IntentOf(command.New(kind)); ok {
			later = append(later, command.New(kind))
		}
	}
	f.ok(f.openingSet(newSigners(1), later...))
}

func TestChangeSetFitsIntoASnapshot(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	var parts []command.Body
	for i := range 2000 {
		part := serviceWith(fmt.Sprintf("n%d", i), lifecycle.Signer)
		for k := range 16 {
			part.Principal.Certs = append(part.Principal.Certs, fmt.Sprintf("%060x%04x", i, k))
		}
		parts = append(parts, part)
	}
	f.no(state.LimitReached, f.openingSet(parts))
}

func TestChangeSetOfRemovalsIgnoresTheLimit(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	for n, body := range newSigners(command.MaxOpenOfOne) {
		f.ok(f.opening(100+n, body))
	}
	removal := approver("alice", ed25519Key("alice"))
	removal.Replace, removal.Principal.Grants = true, nil
	f.ok(f.openingSet([]command.Body{removal}))
}
