package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A theft is a cluster with approval rules, in which the client certificate of the admin dana was stolen.
type theft struct {
	*fixture
	credential lifecycle.Source
}

func newTheft(t *testing.T) *theft {
	f := newFixture(t)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	dana := withCertificate("dana", lifecycle.Admin, "*")
	f.ok(dana)
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	f.ok(withCertificate("lead", lifecycle.Admin, "pay-*"))
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	return &theft{f, lifecycle.ClientCertSource(dana.Principal.Certs[0])}
}

// removal removes dana's certificate, and reports the sources.
func (*theft) removal(compromised ...lifecycle.Source) *command.AddPrincipal {
	c := withCertificate("dana", lifecycle.Admin, "*")
	c.Principal.Certs, c.Replace, c.Compromised = nil, true, compromised
	return c
}

func (f *theft) mustAs(actor string, body command.Body) {
	f.Helper()
	if o := f.as(actor, body); !o.OK() {
		f.Fatalf("%s: %v", body.Kind(), o.Err())
	}
}

// proposeReport opens proposal n as ops.
func (f *theft) proposeReport(n int) {
	f.Helper()
	f.mustAs("ops", f.opening(n, f.removal(f.credential)))
}

func (f *theft) removeRoutinely() {
	f.Helper()
	f.ok(f.opening(99, f.removal()))
	f.approvedBy(99, "alice", "bob")
	f.ok(f.execution(99, f.removal()))
}

func (f *theft) createToken() {
	f.Helper()
	cmd := f.l.Command(&command.AddToken{ID: "token-of-thief", Principal: "dana", Hash: hash32([]byte("thief")), ExpiresAt: f.l.Clock().At().Add(20 * lifecycle.Day)})
	cmd.Header.Actor, cmd.Header.Source = "dana", f.credential
	if o := f.propose(cmd); !o.OK() {
		f.Fatal(o.Err())
	}
}

func (f *theft) reported() bool { return f.l.View().CompromisedAt(f.credential.UsedBy("dana")) != 0 }

func TestApprovalRemovesAndReports(t *testing.T) {
	f := newTheft(t)
	removal := f.removal(f.credential)
	f.no(state.ApprovalRequired, removal)
	f.proposeReport(1)
	f.createToken()
	if want := "\ncompromised: " + string(f.credential) + "\n"; !strings.Contains(string(f.statement(1)), want) {
		t.Errorf("the statement lacks %q:\n%s", want, f.statement(1))
	}
	var detail string
	if err := f.l.View().EachLeafOf(f.proposal(1).OpenedIndex, func(l *state.Leaf) { detail = l.Detail }); err != nil || !strings.Contains(detail, "compromised: "+string(f.credential)) {
		t.Errorf("event detail = %q, %v", detail, err)
	}
	f.approvedBy(1, "alice", "bob")
	if f.reported() {
		t.Error("the credential was reported before its removal")
	}
	f.no(state.IntentMismatch, f.execution(1, f.removal()))

	o := f.ok(f.execution(1, removal))
	v := f.l.View()
	if !f.reported() || v.CompromisedAt(lifecycle.FromUnrecorded.Of("dana")) == 0 || v.Token("token-of-thief").RevokedAt == 0 {
		t.Errorf("reported: %t; token: %+v", f.reported(), v.Token("token-of-thief"))
	}
	if v.Fence(o.Index) == nil || len(v.PendingReports()) > 0 {
		t.Errorf("fence: %+v; pending: %+v", v.Fence(o.Index), v.PendingReports())
	}
	again := withCertificate("dana", lifecycle.Admin, "*")
	again.Replace = true
	f.no(state.KeyCompromised, f.opening(2, again))
}

func TestApprovedReportSurvivesRestore(t *testing.T) {
	lost, restored := newTheft(t), newTheft(t)
	for _, f := range []*theft{lost, restored} {
		f.proposeReport(1)
		f.createToken()
	}
	lost.approvedBy(1, "alice", "bob")
	lost.ok(lost.execution(1, lost.removal(lost.credential)))

	restored.reapplyAllFrom(lost.fixture)
	v := restored.l.View()
	if !restored.reported() || len(v.Principal("dana").Certs) > 0 || v.Token("token-of-thief").RevokedAt == 0 || len(v.PendingReports()) > 0 {
		t.Errorf("reported: %t; principal: %+v; pending: %+v", restored.reported(), v.Principal("dana"), v.PendingReports())
	}
}

func TestReportCoversOnlyRemovedCredentials(t *testing.T) {
	f := newTheft(t)
	kept := withCertificate("dana", lifecycle.Admin, "*")
	kept.Replace, kept.Compromised = true, []lifecycle.Source{f.credential}
	f.no(state.IllegalTransition, kept)
	f.no(state.Invalid, f.opening(1, f.removal(state.CredentialsOf(f.l.View().Principal("ops"))...)))
	for _, s := range []lifecycle.Source{"principal:ops", "token:token-admin", f.credential.UsedBy("ops")} {
		if f.removal(s).Check() == nil {
			t.Errorf("Check accepts %s", s)
		}
	}
}

func TestReportInRemovalRequiresFormat9(t *testing.T) {
	f := &theft{fixture: newFixtureWithFormat(t, command.Format8)}
	dana := withCertificate("dana", lifecycle.Admin, "*")
	f.ok(dana)
	removal := f.removal(lifecycle.ClientCertSource(dana.Principal.Certs[0]))
	f.no(state.FormatTooLow, removal)
	f.no(state.FormatTooLow, f.opening(1, removal))
}

func TestReportInRemovalRequiresAdmin(t *testing.T) {
	f := newTheft(t)
	account := withCertificate("pay-bot", lifecycle.Auditor, "pay-*")
	account.Principal.Kind, account.Principal.Grants = lifecycle.Service, nil
	f.okApprovedAs("lead", account)
	credential := lifecycle.ClientCertSource(account.Principal.Certs[0])
	account.Replace, account.Principal.Certs = true, nil
	v := f.l.View()
	if why := v.MissingReferencePermission(v.Principal("lead"), account); why != "" {
		t.Errorf("a routine removal is denied: %s", why)
	}
	account.Compromised = []lifecycle.Source{credential}
	if v.MissingReferencePermission(v.Principal("lead"), account) == "" {
		t.Error("a team lead may report without the checks of RevokeSources")
	}
}

func TestSignatureCoversReport(t *testing.T) {
	f := newTheft(t)
	opening := f.opening(1, f.removal(f.credential))
	for _, signed := range []*command.OpenProposal{opening, f.opening(1, f.removal())} {
		cmd := f.l.SignedCommand(t, "ops", ledgertest.PrincipalKey("ops"), signed)
		cmd.Body = opening
		if o := f.l.View().CheckSignatures(cmd); o.OK() != (signed == opening) {
			t.Errorf("the signature covers the report: %t; outcome: %+v", signed == opening, o)
		}
	}
}

func TestProposedReportIsNotForgotten(t *testing.T) {
	withdraw := func(f *theft, n int) { f.mustAs("ops", &command.WithdrawProposal{Proposal: pid(n)}) }
	reject := func(f *theft) { f.mustAs("alice", &command.RejectProposal{Proposal: pid(1)}) }
	expire := func(f *theft) { f.pass(lifecycle.DefaultProposalLife + lifecycle.Hour) }
	const none = 0
	for _, tc := range []struct {
		name     string
		then     func(*theft)
		reported bool
		pending  int // the proposal in PendingReports
	}{
		{"open", func(*theft) {}, false, 1},
		{"rejected", reject, false, 1},
		{"expired", func(f *theft) {
			expire(f)
			f.ok(&command.ExpireProposals{IDs: []string{pid(1)}})
		}, false, 1},
		{"withdrawn", func(f *theft) { withdraw(f, 1) }, false, none},
		{"rejected, then withdrawn", func(f *theft) {
			reject(f)
			withdraw(f, 1)
		}, false, none},
		{"expired and removed, then withdrawn by another admin", func(f *theft) {
			expire(f)
			f.ok(&command.ExpireProposals{IDs: []string{pid(1)}})
			f.removeRoutinely()
			f.ok(&command.WithdrawProposal{Proposal: pid(1)})
		}, false, none},
		{"rejected, and others try to withdraw it", func(f *theft) {
			reject(f)
			for _, actor := range []string{"dana", "alice", "lead"} {
				if f.as(actor, &command.WithdrawProposal{Proposal: pid(1)}).OK() {
					f.Errorf("%s can withdraw it", actor)
				}
			}
		}, false, 1},
		{"rejected, and the thief withdraws a duplicate", func(f *theft) {
			reject(f)
			f.mustAs("dana", f.opening(2, f.removal(f.credential)))
			f.mustAs("dana", &command.WithdrawProposal{Proposal: pid(2)})
		}, false, 1},
		{"a duplicate is withdrawn, and the first expires", func(f *theft) {
			f.proposeReport(2)
			withdraw(f, 2)
			expire(f)
			f.ok(&command.ExpireProposals{IDs: []string{pid(1)}})
		}, false, 1},
		{"a duplicate is withdrawn", func(f *theft) {
			f.proposeReport(2)
			withdraw(f, 2)
		}, false, 1},
		{"role removed", func(f *theft) {
			c := withCertificate("dana", lifecycle.Admin, "*")
			c.Replace, c.Principal.Grants = true, nil
			f.ok(c)
		}, false, 1},
		{"routine removal", (*theft).removeRoutinely, true, none},
		{"principal revoked", func(f *theft) { f.ok(&command.RevokePrincipal{Name: "dana"}) }, true, none},
		{"routine removal after a withdrawal", func(f *theft) {
			withdraw(f, 1)
			f.removeRoutinely()
		}, false, none},
		{"routine removal after the expiry", func(f *theft) {
			expire(f)
			f.removeRoutinely()
		}, false, 1},
		{"routine removal after the requester was revoked", func(f *theft) {
			f.ok(&command.RevokePrincipal{Name: "ops"})
			f.removeRoutinely()
		}, false, 1},
		{"rejected, then reported", func(f *theft) {
			reject(f)
			f.removeRoutinely()
			f.ok(revokeSources(f.credential.UsedBy("dana")))
			f.no(state.ProposalNotOpen, &command.WithdrawProposal{Proposal: pid(1)})
		}, true, none},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := newTheft(t)
			f.proposeReport(1)
			f.createToken()
			tc.then(f)
			v := f.l.View()
			if revoked := v.Token("token-of-thief").RevokedAt != 0; f.reported() != tc.reported || revoked != tc.reported {
				t.Errorf("reported: %t, token revoked: %t; want %t", f.reported(), revoked, tc.reported)
			}
			var got, want []string
			for _, report := range v.PendingReports() {
				got = append(got, report.Proposal.ID)
			}
			if tc.pending != none {
				want = []string{pid(tc.pending)}
			}
			if !slices.Equal(got, want) {
				t.Errorf("pending reports = %q, want %q", got, want)
			}
		})
	}
}

func TestOwnProposedReportAppliesWithRevocation(t *testing.T) {
	f := newTheft(t)
	f.mustAs("dana", f.opening(1, f.removal(f.credential)))
	f.ok(&command.RevokePrincipal{Name: "dana"})
	if pending := f.l.View().PendingReports(); !f.reported() || len(pending) > 0 {
		t.Errorf("reported: %t; pending: %+v", f.reported(), pending)
	}
}
