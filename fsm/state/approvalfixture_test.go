package state_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

var approverNames = []string{"alice", "bob", "carol"}

// approver is a person with a key of their own.
func approver(name string, keys ...*sshKey) *command.AddPrincipal {
	c := &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}}
	for _, k := range keys {
		c.Principal.SSHKeys = append(c.Principal.SSHKeys, k.line())
	}
	return c
}

// allRules put every verb under two of three.
func allRules() (out []lifecycle.ApprovalRule) {
	for _, v := range lifecycle.ApprovalVerbs {
		out = append(out, lifecycle.ApprovalRule{Verb: v, Needs: 2, Approvers: slices.Clone(approverNames)})
	}
	return out
}

// governed is a fixture under rules, with key ci suspended in its first version.
func governed(t testing.TB) *fixture {
	f := newFixture(t).active(1)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(suspend(1))
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	return f
}

func (f *fixture) settings(edit func(*lifecycle.Settings)) *command.SetSettings {
	s := f.l.View().Cluster().Settings
	s.Approvals, s.BreakGlass = slices.Clone(s.Approvals), slices.Clone(s.BreakGlass)
	for i := range s.Approvals {
		s.Approvals[i].Approvers = slices.Clone(s.Approvals[i].Approvers)
	}
	edit(&s)
	return &command.SetSettings{Settings: s}
}

// as proposes a command of somebody else than the admin.
func (f *fixture) as(actor string, body command.Body) state.Outcome {
	f.Helper()
	cmd := f.l.Command(body)
	cmd.Header.Actor = actor
	return f.propose(cmd)
}

// refused is no for somebody else than the admin.
func (f *fixture) refused(code state.Code, actor string, body command.Body) {
	f.Helper()
	before := dump(f.l.Rows())
	if o := f.as(actor, body); o.Code != code || o.Detail == "" {
		f.Errorf("%s by %s: outcome %q (%s: %s), want %q", body.Kind(), actor, o.Code, o.Subject, o.Detail, code)
	}
	if after := dump(f.l.Rows()); after != before {
		f.Errorf("%s was refused and left a trace:\n%s", body.Kind(), diff(before, after))
	}
}

func pid(n int) string { return fmt.Sprintf("p-%012x", n) }

func (f *fixture) opening(n int, body command.Body) *command.OpenProposal {
	return &command.OpenProposal{ID: pid(n), Plan: command.PlanOf(body), Reason: "because", ExpiresAt: f.l.Clock().At().Add(lifecycle.DefaultProposalLife)}
}

func (f *fixture) proposal(n int) *lifecycle.Proposal {
	f.Helper()
	p := f.l.View().Proposal(pid(n))
	if p == nil {
		f.Fatalf("there is no proposal %d", n)
	}
	return p
}

func (f *fixture) statement(n int) []byte {
	f.Helper()
	return state.Statement(f.l.View().Cluster(), f.proposal(n))
}

func (f *fixture) approval(n int, k *sshKey) *command.Approve {
	f.Helper()
	return &command.Approve{Proposal: pid(n), Signature: k.sign(f.statement(n))}
}

// status asserts where a proposal stands.
func (f *fixture) status(n int, want lifecycle.ProposalStatus) *lifecycle.Proposal {
	f.Helper()
	p := f.proposal(n)
	if p.Status != want {
		f.Errorf("proposal %d is %s, want %s", n, p.Status, want)
	}
	return p
}

func (f *fixture) execution(n int, body command.Body) *command.ExecuteProposal {
	return &command.ExecuteProposal{Proposal: pid(n), Plan: command.PlanOf(body)}
}

// okApproved applies a command of the admin with the approvals of alice and bob.
func (f *fixture) okApproved(body command.Body) {
	f.Helper()
	f.okApprovedAs(ledgertest.Admin, body)
}

func (f *fixture) okApprovedAs(actor string, body command.Body) {
	f.Helper()
	n := 1<<32 + int(f.l.View().Position().Index)
	if o := f.as(actor, f.opening(n, body)); !o.OK() {
		f.Fatalf("propose %s: %v", body.Kind(), o.Err())
	}
	f.approvedBy(n, "alice", "bob")
	f.ok(f.execution(n, body))
}

func (f *fixture) approvedBy(n int, names ...string) {
	f.Helper()
	for _, name := range names {
		f.ok(f.approval(n, ed25519Key(name)))
	}
}
