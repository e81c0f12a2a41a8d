package state_test

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// reportCredential removes a principal's credentials, and reports the first as compromised.
func (f *fixture) reportCredential(name string) lifecycle.Source {
	f.Helper()
	p := f.l.View().Principal(name)
	source := state.CredentialsOf(p)[0]
	f.ok(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: name, Kind: p.Kind, Grants: p.Grants}})
	f.ok(revokeSources(source.UsedBy(name)))
	f.pass(lifecycle.Minute)
	return source
}

func (f *fixture) reapplyAllFrom(lost *fixture) {
	f.Helper()
	err := lost.l.View().Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool {
		f.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{*w}})
		return true
	})
	if err != nil {
		f.Fatal(err)
	}
}

func TestReportedKeyCannotReturn(t *testing.T) {
	key := ed25519Key("stolen")
	spki, err := x509.MarshalPKIXPublicKey(key.private.Public())
	if err != nil {
		t.Fatal(err)
	}
	asSSHKey := func(name string) command.Body { return approver(name, key) }
	asCert := func(name string) command.Body {
		c := approver(name)
		c.Principal.Certs = []string{fmt.Sprintf("%x", sha256.Sum256(spki))}
		return c
	}
	asAccount := func(name string) command.Body {
		c := account("account-"+name, "web-01")
		c.SPKI = spki
		return c
	}
	asProvider := func(name string) command.Body {
		c := github(lifecycle.IDPKey{KID: name, SPKI: spki})
		c.Name, c.Source = name, lifecycle.FixedKeys
		return c
	}
	ungrant := func(p *pki) { p.reportCredential("first") }
	for name, tc := range map[string]struct {
		register func(string) command.Body
		report   func(*pki)
	}{
		"SSH key":            {asSSHKey, ungrant},
		"client certificate": {asCert, ungrant},
		"ACME account":       {asAccount, func(p *pki) { p.ok(revokeSources("token:account-first")) }},
		"provider":           {asProvider, func(p *pki) { p.ok(revokeSources("idp:first")) }},
		"removed provider": {asProvider, func(p *pki) {
			p.ok(&command.RemoveIDP{Name: "first"})
			p.ok(revokeSources("idp:first"))
		}},
		"principal": {asSSHKey, func(p *pki) {
			p.ok(&command.RevokePrincipal{Name: "first"})
			p.ok(revokeSources("principal:first"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			live, restored := newPKI(t), newPKI(t) // the backup predates the key
			for _, p := range []*pki{live, restored} {
				p.ok(p.acme("server"))
				p.ok(account("account-other", "web-01"))
			}
			live.ok(tc.register("first"))
			tc.report(live)
			restored.reapplyAllFrom(live.fixture)
			for _, p := range []*pki{live, restored} {
				for _, register := range []func(string) command.Body{asSSHKey, asCert, asAccount, asProvider} {
					p.no(state.KeyCompromised, register("second"))
				}
				p.no(state.KeyCompromised, &command.ChangeAccount{ID: "account-other", SPKI: spki})
				p.ok(approver("second", ed25519Key("new")))
			}
		})
	}
}

func TestReportedKeyCannotBeImported(t *testing.T) {
	f, key := newFixture(t), bind(ci, 1, "a file")
	f.ok(person("dana", fmt.Sprintf("%x", sha256.Sum256(key.SPKI))))
	f.reportCredential("dana")
	c := newDealtKey(ci, f.nodes...)
	c.Sharing = &command.Sharing{Provenance: lifecycle.Imported, SPKI: key.SPKI, KID: key.KID}
	f.no(state.KeyCompromised, c)
}

func TestApprovedProposalCannotReturnReportedKey(t *testing.T) {
	f, key := governed(t), ed25519Key("stolen")
	first := approver("first", key)
	first.Principal.Grants = nil
	f.okApproved(first)
	f.ok(f.opening(1, approver("second", key)))
	f.reportCredential("first")
	f.approvedBy(1, "alice", "bob")
	f.propose(f.l.Command(f.execution(1, approver("second", key))))
	if f.l.View().Principal("second") != nil {
		t.Error("the proposal registered the reported key")
	}
}

func TestKeyRegisteredAgainInFormat7IsBlocked(t *testing.T) {
	f, key := newFixtureWithFormat(t, command.Format7), ed25519Key("stolen")
	f.ok(approver("dana", key))
	f.ok(approver("bystander", key))
	source := f.reportCredential("dana")
	for _, again := range []command.Body{replace(approver("dana", key)), approver("dana2", key)} {
		f.l.Must(t, again) // as an older leader proposes it
	}
	check := func(when string) {
		v := f.l.View()
		for name, want := range map[string]bool{"dana": true, "dana2": true, "bystander": false} {
			if got := v.KeyBlocked(v.Principal(name), source); got != want {
				t.Errorf("%s, the key of %s: blocked = %t, want %t", when, name, got, want)
			}
		}
	}
	check("in format 7")
	f.ok(&command.RaiseFormat{Format: command.Format8})
	f.pass(lifecycle.Minute)
	before := f.l.View()
	f.ok(revokeSources(source.UsedBy("dana")))
	check("after another report")
	if err := checkContinuity(before, f.l.View(), f.l.Rows()); err != nil {
		t.Error(err)
	}

	f.ok(approver("alice", ed25519Key("alice")))
	f.ok(approver("bob", ed25519Key("bob")))
	f.ok(f.settings(func(s *lifecycle.Settings) {
		s.Approvals = allRules()
		for i := range s.Approvals {
			s.Approvals[i].Approvers = []string{"alice", "bob", "dana"}
		}
	}))
	f.ok(f.opening(1, approver("erin")))
	f.no(state.KeyCompromised, f.approval(1, key))
}

func TestBlockedKeyIsNoAdmin(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format7)
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	admin := replace(withCertificate(ledgertest.Admin, lifecycle.Admin, "*"))
	admin.Principal.Certs = []string{ledgertest.KeyHash(ledgertest.PrincipalKey("laptop"))}
	f.ok(admin)
	f.reportCredential("ops")
	f.l.Must(t, replace(withCertificate("ops", lifecycle.Admin, "*")))
	f.ok(&command.RaiseFormat{Format: command.Format8})
	f.l.RequireSignatures(t)
	if o := f.propose(f.signedBy("ops", approver("erin"))); o.Code != state.KeyCompromised {
		t.Errorf("a change signed with the key: %+v", o)
	}
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: ledgertest.Admin})
}

// A restore can lose the node's row, and reapply only the report.
func TestReportedNodeCannotJoin(t *testing.T) {
	id, f := ledgertest.Join(t, newFixture(t).l, "delta"), newFixture(t)
	f.ok(revokeSources(id.Source()))
	f.ok(&command.AddJoinToken{ID: "join-again", MACKey: make([]byte, 32), ExpiresAt: f.now().Add(lifecycle.Hour)})
	f.no(state.NodeNotMember, &command.JoinNode{TokenID: "join-again", Node: ledgertest.Record(id, "delta")})
}

func TestUnsignedReportLocksNoAdminOut(t *testing.T) {
	f := requiringSignatures(t)
	for range 2 {
		f.ok(revokeSources("principal:ops"))
	}
	if o := f.propose(f.signedBy("ops", approver("erin"))); !o.OK() {
		t.Error(o.Detail)
	}
}

func TestLeadCannotRegisterKeyOfOthers(t *testing.T) {
	f, ofDana, ofErin := newFixture(t), ed25519Key("dana"), ed25519Key("erin")
	erinsCert := ledgertest.KeyHash(ofErin.private)
	f.ok(withCertificate("lead", lifecycle.Admin, "pay-*"))
	f.ok(approver("dana", ofDana))
	f.ok(person("erin", erinsCert))
	f.ok(github(idpKey("a")))
	for _, record := range []command.PrincipalRecord{
		{Certs: []string{ledgertest.KeyHash(ofDana.private)}},
		{SSHKeys: []string{ofErin.line()}},
		{Certs: []string{erinsCert[:32] + strings.Repeat("0", 32)}}, // a source has only a prefix of the hash
		{Certs: []string{fmt.Sprintf("%x", sha256.Sum256(idpKey("a").SPKI))}},
	} {
		record.Name, record.Kind = "pay-api", lifecycle.Service
		f.refused(state.Denied, "lead", &command.AddPrincipal{Principal: record})
	}
	own := command.PrincipalRecord{Name: "pay-api", Kind: lifecycle.Service, Certs: []string{certA}}
	if o := f.as("lead", &command.AddPrincipal{Principal: own}); !o.OK() {
		t.Error(o.Detail)
	}
}

func TestBlockedKeySignsRecoveryOnlyAsLastResort(t *testing.T) {
	f, key := newFixtureWithFormat(t, command.Format7), ledgertest.PrincipalKey("ops")
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	f.l.RequireSignatures(t)
	recoveryOf := func(v *state.View) *command.Command {
		begin := &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: v.Position().Index - 1, Gone: f.nodes[1:], Held: true}
		begin.Statement = begin.StatementFor(v.Cluster().ID, f.nodes[0], "2026-01-02T12:00:00Z")
		var err error
		if begin.SPKI, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
			t.Fatal(err)
		}
		if begin.Signature, err = sshsign.SignWith(key, command.EpochNamespace, []byte(begin.Statement)); err != nil {
			t.Fatal(err)
		}
		return &command.Command{Header: command.Header{At: v.Clock(), Actor: "ops", Node: f.nodes[0]}, Body: begin}
	}
	blocked := func(name string) bool {
		v := f.l.View()
		return v.KeyBlocked(v.Principal(name), lifecycle.ClientCertSource(ledgertest.KeyHash(ledgertest.PrincipalKey(name))))
	}

	f.l.Must(t, revokeSources("principal:ops"))
	raised, err := state.NewTrial(f.l.View())
	if err != nil {
		t.Fatal(err)
	}
	if o, err := raised.Do(f.l.Command(&command.RaiseFormat{Format: command.Format8})); err != nil || !o.OK() {
		t.Fatal(o, err)
	}
	if o := raised.DryRun(recoveryOf(raised.View())); o.Code != state.KeyCompromised {
		t.Errorf("while another admin has a key: %+v", o)
	}
	f.l.Must(t, revokeSources(lifecycle.FromPrincipal.Of(ledgertest.Admin)))
	f.l.Must(t, &command.RaiseFormat{Format: command.Format8})
	if o := state.DryRun(f.l.View(), recoveryOf(f.l.View())); !o.OK() {
		t.Fatalf("without another key: %+v", o)
	}
	if o := f.propose(recoveryOf(f.l.View())); !o.OK() {
		t.Fatal(o.Detail)
	}
	for name, want := range map[string]bool{"ops": false, ledgertest.Admin: true} {
		if got := blocked(name); got != want {
			t.Errorf("during the recovery, the key of %s: blocked = %t, want %t", name, got, want)
		}
	}
}
