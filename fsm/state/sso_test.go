package state_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	personCarol lifecycle.PersonID = "github/carol@example.test"
	personErin  lifecycle.PersonID = "github/erin@example.test"
)

func ssoProvider() *command.AddIDP {
	c := github(idpKey("k1"))
	c.SSO = &lifecycle.SSO{PersonClaim: lifecycle.EmailClaim}
	return c
}

// replacing returns c as a change of an existing principal.
func replacing(c *command.AddPrincipal, ssoOnly bool) *command.AddPrincipal {
	next := &command.AddPrincipal{Principal: c.Principal, Replace: true}
	if next.Principal.SSOOnly = ssoOnly; ssoOnly {
		next.Principal.Certs = nil
	}
	return next
}

// asPerson proposes a command of a person who logged in as actor, and checks its outcome.
func (f *fixture) asPerson(want state.Code, actor string, person lifecycle.PersonID, body command.Body) {
	f.Helper()
	cmd := f.l.Command(body)
	cmd.Header.Actor, cmd.Header.Person, cmd.Header.Source = actor, person, "jwt:github/0123456789abcdef"
	if o := f.propose(cmd); o.Code != want {
		f.Errorf("%s as %s: got %q (%s), want %q", body.Kind(), person, o.Code, o.Detail, want)
	}
}

func (f *fixture) tokenFor(principal, id, label string) *command.AddToken {
	return &command.AddToken{ID: id, Principal: principal, Label: label, Hash: hash32([]byte(id)), ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour)}
}

func TestSSORequiresFormat6(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5)
	dana := job(t, "dana")
	f.ok(dana)
	f.no(state.FormatTooLow, ssoProvider())
	f.no(state.FormatTooLow, replacing(dana, true))
	f.asPerson(state.FormatTooLow, "dana", personCarol, f.tokenFor("dana", "token-session", lifecycle.SessionLabel))
	for _, body := range []command.Body{
		&command.IssueIntents{Items: []command.IssueItem{{Person: personCarol}}},
		f.opening(1, ssoProvider()),
		f.opening(1, replacing(dana, true)),
		&command.RecordSignatures{Groups: []command.SignatureGroup{{Person: personCarol}}},
		&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Remaining: &lifecycle.Remaining{SSOOnly: true}}}},
		&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Certificate: &lifecycle.WithdrawnCertificate{Person: personCarol}}}},
	} {
		if got := command.FormatOf(body); got != command.Format6 {
			t.Errorf("FormatOf(%+v) = %d, want 6", body, got)
		}
	}
}

func TestSSOOnlyLeavesOnlyConsoleSessions(t *testing.T) {
	f := newFixture(t)
	f.ok(ssoProvider())
	dana := job(t, "dana", "github sub=dana")
	f.ok(dana)
	f.ok(f.tokenFor("dana", "token-before", ""))
	f.asPerson("", "dana", personCarol, f.tokenFor("dana", "token-session", lifecycle.SessionLabel))
	f.asPerson(state.Denied, "dana", personCarol, f.tokenFor("dana", "token-own", ""))

	if !f.opensFence(replacing(dana, true)) {
		t.Error("tokens were revoked without a fence")
	}
	if v := f.l.View(); v.Token("token-before").RevokedAt == 0 || v.Token("token-session").RevokedAt != 0 {
		t.Errorf("API token %+v, session %+v: want only the API token revoked", v.Token("token-before"), v.Token("token-session"))
	}
	f.no(state.Denied, f.tokenFor("dana", "token-after", lifecycle.SessionLabel))
	f.asPerson(state.Denied, "dana", "", f.tokenFor("dana", "token-after", command.LoginLabel))
	f.asPerson(state.Denied, "dana", "", f.tokenFor("dana", "token-after", lifecycle.SessionLabel))
	f.asPerson(state.Denied, ledgertest.Admin, personErin, f.tokenFor("dana", "token-after", lifecycle.SessionLabel))
	f.asPerson("", "dana", personCarol, f.tokenFor("dana", "token-after", lifecycle.SessionLabel))
	f.no(state.Denied, &command.AddAccount{ID: "0123456789abcdef", Principal: "dana", Issuer: "corp", SPKI: hash32(nil)})

	withCert := replacing(dana, true)
	withCert.Principal.Certs = []string{strings.Repeat("ab", 32)}
	if withCert.Check() == nil {
		t.Error("Check accepted a client certificate")
	}
	workloads := github(idpKey("k2"))
	workloads.Name = "ci"
	f.ok(workloads)
	f.no(state.Invalid, replacing(job(t, "dana", "ci sub=job"), true))
}

func TestOneAdminStaysWithoutSSOOnly(t *testing.T) {
	f := newFixture(t)
	admin, dana := withCertificate(ledgertest.Admin, lifecycle.Admin, "*"), withCertificate("dana", lifecycle.Admin, "*")
	f.ok(replacing(admin, false))
	f.ok(dana)
	f.ok(replacing(dana, true))
	for _, body := range []command.Body{
		replacing(admin, true), replacing(withCertificate(ledgertest.Admin, lifecycle.Auditor, "*"), false), &command.RevokePrincipal{Name: ledgertest.Admin},
	} {
		if o := f.no(state.IllegalTransition, body); !strings.Contains(o.Detail, "independent of single sign-on") {
			t.Errorf("%s: the error is %q", body.Kind(), o.Detail)
		}
	}
	f.ok(&command.RevokePrincipal{Name: "dana"})
}

func TestOneAdminStaysIndependentOfSSO(t *testing.T) {
	withRule := func(name string) *command.AddPrincipal {
		c := job(t, name, "github sub="+name)
		c.Principal.Kind, c.Principal.Grants = lifecycle.Person, []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
		return c
	}
	t.Run("principals", func(t *testing.T) {
		f := newFixture(t)
		f.ok(ssoProvider())
		f.ok(withRule("dana"))
		f.no(state.IllegalTransition, &command.RevokePrincipal{Name: ledgertest.Admin})
		f.no(state.IllegalTransition, replacing(withCertificate(ledgertest.Admin, lifecycle.Auditor, "*"), false))
		f.no(state.IllegalTransition, replacing(withRule(ledgertest.Admin), false))
		f.ok(replacing(withCertificate("dana", lifecycle.Admin, "*"), false))
		f.ok(replacing(withRule(ledgertest.Admin), false))
	})
	t.Run("provider", func(t *testing.T) {
		f := newFixture(t)
		f.ok(github(idpKey("k1")))
		f.ok(replacing(withRule(ledgertest.Admin), false))
		withSSO := ssoProvider()
		withSSO.Replace = true
		f.no(state.IllegalTransition, withSSO)
		f.ok(withCertificate("dana", lifecycle.Admin, "*"))
		f.ok(withSSO)
	})
}

func TestClearingSSOOnlyWidensAccess(t *testing.T) {
	dana := job(t, "dana")
	dana.Principal.SSOOnly = true
	t.Run("signature", func(t *testing.T) {
		f := requiringSignatures(t)
		f.signed(dana)
		if o := f.l.View().CheckSignatures(f.l.Command(replacing(dana, false))); o.Code != state.SignatureRequired {
			t.Errorf("without a signature: got %+v", o)
		}
		f.signed(replacing(dana, false))
		f.ok(replacing(dana, true))
	})
	t.Run("approval", func(t *testing.T) {
		f := governed(t)
		f.ok(f.opening(1, dana))
		f.approvedBy(1, approverNames[:2]...)
		f.ok(f.execution(1, dana))
		f.no(state.ApprovalRequired, replacing(dana, false))
	})
}

func TestRecoveryReappliesSSOOnly(t *testing.T) {
	lost, restored := newFixture(t), newFixture(t)
	dana := withCertificate("dana", lifecycle.Operator, "*")
	lost.ok(dana)
	restored.ok(dana)
	restored.ok(restored.tokenFor("dana", "token-before", ""))
	lost.ok(replacing(dana, true))
	restored.reapplyFrom(lost)
	if v := restored.l.View(); !v.Principal("dana").SSOOnly || v.Token("token-before").RevokedAt == 0 {
		t.Errorf("principal %+v, token %+v", v.Principal("dana"), v.Token("token-before"))
	}
}

// The backup is from before the provider had single sign-on.
func TestRecoveryNarrowsSSOOnlyPrincipalOfWorkloadProvider(t *testing.T) {
	lost, restored := newFixture(t), newFixture(t)
	dana := job(t, "dana", "github sub=dana")
	lost.ok(ssoProvider())
	lost.ok(dana)
	restored.ok(github(idpKey("k1")))
	restored.ok(dana)
	narrowed := replacing(dana, true)
	narrowed.Principal.Grants = nil
	lost.ok(narrowed)
	restored.reapplyFrom(lost)
	if p := restored.l.View().Principal("dana"); !p.SSOOnly || len(p.Grants) > 0 {
		t.Errorf("got %+v, want single sign-on only and no roles", p)
	}
}

func (f *fixture) reapplyFrom(lost *fixture) {
	f.Helper()
	var records []lifecycle.Withdrawal
	err := lost.l.View().Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool {
		records = append(records, *w)
		return true
	})
	if err != nil {
		f.Fatal(err)
	}
	f.ok(&command.ReapplyWithdrawals{Records: records})
}

func TestProposalBelongsToPerson(t *testing.T) {
	f := governed(t)
	change, second := job(t, "bot"), approverNames[1]
	f.asPerson("", ledgertest.Admin, personCarol, f.opening(1, change))
	f.asPerson(state.NotTheRequester, ledgertest.Admin, personErin, &command.WithdrawProposal{Proposal: pid(1)})
	f.asPerson(state.OwnProposal, second, personCarol, f.approval(1, ed25519Key(second)))
	f.approvedBy(1, approverNames[:2]...)
	f.asPerson("", second, personErin, f.execution(1, change))
	if l := f.lastLeafOf(state.EventPrincipalAdded); l.Actor != ledgertest.Admin || l.Person != personCarol {
		t.Errorf("the change is attributed to %s as %s, want its requester", l.Person, l.Actor)
	}
}

func (f *fixture) lastLeafOf(kind string) (last *state.Leaf) {
	f.Helper()
	err := f.l.View().Leaves(0, func(_ uint64, l *state.Leaf, _ []byte) bool {
		if l.Kind == kind {
			last = l
		}
		return true
	})
	if err != nil || last == nil {
		f.Fatalf("no event %s: %v", kind, err)
	}
	return last
}

func TestPersonOutlastsCollectedToken(t *testing.T) {
	p := newPKI(t)
	p.asPerson("", ledgertest.Admin, personCarol, p.tokenFor("web-01", "token-short", ""))
	p.addTokenFrom("token:token-short", "token-long", 20*lifecycle.Day)
	p.pass(8 * lifecycle.Day)
	p.collect("day 8", "token-short")
	p.ok(revokeSources(personErin.Source(), "person:other/carol@example.test"))
	if p.l.View().Token("token-long").RevokedAt != 0 {
		t.Fatal("the token was revoked with another person")
	}
	p.ok(revokeSources(personCarol.Source()))
	if p.l.View().Token("token-long").RevokedAt == 0 {
		t.Error("the token outlived its person")
	}
}

// The token of an approved proposal has a person, but no source.
func TestPersonOutlastsCollectedTokenWithoutSource(t *testing.T) {
	p := newPKI(t)
	cmd := p.l.Command(p.tokenFor("web-01", "token-short", ""))
	cmd.Header.Person = personCarol
	if o := p.propose(cmd); !o.OK() {
		t.Fatal(o)
	}
	p.addTokenFrom("token:token-short", "token-long", 20*lifecycle.Day)
	p.pass(8 * lifecycle.Day)
	p.collect("day 8", "token-short")
	p.ok(revokeSources(personCarol.Source()))
	if p.l.View().Token("token-long").RevokedAt == 0 {
		t.Error("the token outlived its person")
	}
}

// The command that revokes a person's certificates lists only those that have been recorded.
func TestRevokingPersonStopsIssuanceInProgress(t *testing.T) {
	p := newPKI(t)
	p.ok(ssoProvider())
	request := func(name string, person lifecycle.PersonID) (form, command.IssueItem) {
		f := p.leafForm(name)
		it := p.item(f, "web-01")
		it.Person, it.Admission = person, lifecycle.Admission{Index: p.l.View().Position().Index, IDP: "github", ExpiresAt: p.now().Add(lifecycle.Hour)}
		return f, it
	}
	announced, it := request("a.test", personCarol)
	p.announce(it)
	_, authenticated := request("b.test", personCarol)
	_, colleague := request("c.test", personErin)
	p.ok(revokeSources(personCarol.Source()))
	_, afterNewLogin := request("d.test", personCarol)

	p.each(p.record(announced), state.Denied)
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{authenticated, colleague, afterNewLogin}}), state.Denied, "", "")
}

// Apply must not rely on the node that checks a renewal.
func TestPersonsKeyCannotRenewAlone(t *testing.T) {
	p := newPKI(t)
	form := p.leafForm("a.test")
	it := p.item(form, "web-01")
	it.Person = personCarol
	p.announce(it)
	p.each(p.record(form), "")
	if l := p.lastLeafOf(state.EventCertIssued); l.Person != personCarol {
		t.Errorf("the event has the person %q", l.Person)
	}
	next := p.item(p.leafForm("a.test"), "web-01")
	next.Replaces, next.ByCertificate = &form.serial, true
	if g, err := p.l.View().MayIssue(p.now(), p.nodes[0], &next); err != nil || g.Code != state.Denied || !strings.Contains(g.Detail, string(personCarol)) {
		t.Errorf("MayIssue = %+v, %v", g, err)
	}
}

func TestReleasedClientSignsWithoutPerson(t *testing.T) {
	f := requiringSignatures(t)
	f.signed(ssoProvider())
	f.signed(job(t, "bot"))
	cmd := f.signedBy("ops", f.tokenFor("bot", "token-service", ""))
	cmd.Header.Person = personCarol
	if o := f.propose(cmd); !o.OK() {
		t.Fatal(o.Err())
	}
	if token := f.l.View().Token("token-service"); token.Unsigned || token.Person != personCarol {
		t.Errorf("got %+v, want a signed token of the person", token)
	}
}
