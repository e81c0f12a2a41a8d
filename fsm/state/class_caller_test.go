package state_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// With every verb under a rule, a proposer's word alone gives nobody a right.
func TestTrustProposerAloneWidensNothing(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(github(idpKey("a")))
	f.ok(job(t, "job", "github sub=main"))
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.prepared(2)
	f.l.RequireSignatures(t)
	f.signed(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	soon, stranger := f.l.Clock().At().Add(lifecycle.Minute), ledgertest.NodeID("stranger")
	for _, body := range []command.Body{
		&command.AddToken{ID: "0123456789abcdef", Principal: "job", Hash: make([]byte, 32), ExpiresAt: soon},
		&command.RecordIDPKeys{Name: "github", Keys: []lifecycle.IDPKey{idpKey("b")}},
		bind(ci, 2, f.nodes[1]),
		&command.AddJoinToken{ID: "token-0001", MACKey: make([]byte, 32), ExpiresAt: soon},
		&command.JoinNode{TokenID: "token-0001", Node: ledgertest.Record(stranger, "stranger")},
		&command.SetNodeRoles{ID: stranger, Voter: true, Signer: true},
		&command.BeginEpoch{Epoch: 2, Incarnation: "0123456789abcdef", Gone: f.nodes[1:]},
	} {
		if o := f.as("nobody", body); o.OK() {
			t.Errorf("%s was accepted from an actor that does not exist", body.Kind())
		}
	}
}

// signed applies a command with the admin's signature, which must be accepted.
func (f *fixture) signed(body command.Body) {
	f.Helper()
	if o := f.l.Signed(f, body); !o.OK() {
		f.Fatalf("%s: %v", body.Kind(), o.Err())
	}
}

func (f *fixture) signedBy(actor string, body command.Body) *command.Command {
	return f.l.SignedCommand(f, actor, ledgertest.PrincipalKey(actor), body)
}

// withCertificate returns a principal whose client certificate has its ledgertest.PrincipalKey.
func withCertificate(name string, role lifecycle.Role, keys string) *command.AddPrincipal {
	return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: role, Keys: keys}}, Certs: []string{ledgertest.KeyHash(ledgertest.PrincipalKey(name))}}}
}

func requiringSignatures(t *testing.T) *fixture {
	f := newFixture(t).active(1)
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	f.ok(withCertificate("tenant", lifecycle.Admin, "tenant-*"))
	f.l.RequireSignatures(t)
	return f
}

func TestCallerSignatureRejections(t *testing.T) {
	intruder := func() command.Body { return withCertificate("intruder", lifecycle.Admin, "*") }
	// signedFor signs a statement that differs from the one that Apply builds.
	signedFor := func(edit func(*command.Change)) func(*fixture) *command.Command {
		return func(f *fixture) *command.Command {
			cmd := f.signedBy("ops", intruder())
			change, _ := f.l.View().ChangeOf(cmd)
			edit(change)
			statement, _ := change.Statement()
			cmd.Header.Signatures[0], _ = sshsign.SignWith(ledgertest.PrincipalKey("ops"), command.ChangeNamespace, statement)
			return cmd
		}
	}
	const mismatch = "another change, request, cluster or epoch"
	for name, test := range map[string]struct {
		forge func(*fixture) *command.Command
		want  string
	}{
		"unsigned":        {func(f *fixture) *command.Command { return f.l.Command(intruder()) }, "it has none"},
		"another cluster": {signedFor(func(c *command.Change) { c.Cluster = strings.Repeat("f", 32) }), mismatch},
		"another epoch":   {signedFor(func(c *command.Change) { c.Epoch++ }), mismatch},
		"another change":  {signedFor(func(c *command.Change) { c.Body = withCertificate("intruder", lifecycle.Auditor, "*") }), mismatch},
		"another request": {signedFor(func(c *command.Change) { c.RequestID += "0" }), mismatch},
		"no request id": {func(f *fixture) *command.Command {
			cmd := signedFor(func(c *command.Change) { c.RequestID = "" })(f)
			cmd.Header.RequestID = ""
			return cmd
		}, "it has none"},
		"another principal's key": {func(f *fixture) *command.Command {
			return f.l.SignedCommand(f, "ops", ledgertest.PrincipalKey("tenant"), intruder())
		}, "not a key of ops"},
		"removed key": {func(f *fixture) *command.Command {
			cmd, without := f.signedBy("ops", intruder()), withCertificate("ops", lifecycle.Admin, "*")
			without.Principal.Certs, without.Replace = nil, true
			f.ok(without)
			return cmd
		}, "not a key of ops"},
		"revoked principal": {func(f *fixture) *command.Command {
			cmd := f.signedBy("ops", intruder())
			f.ok(&command.RevokePrincipal{Name: "ops"})
			return cmd
		}, "was revoked"},
		"missing role": {func(f *fixture) *command.Command {
			return f.signedBy("tenant", &command.DropProfile{Name: "server"})
		}, "none of the roles"},
		"outside the lead's team": {func(f *fixture) *command.Command { return f.signedBy("tenant", intruder()) }, "must match a pattern"},
		"another tenant's key": {func(f *fixture) *command.Command {
			f.ok(suspend(1))
			return f.signedBy("tenant", &command.ResumeVersion{Key: ci, Version: 1})
		}, "none of the roles"},
		"deactivation delayed past a new suspension": {func(f *fixture) *command.Command {
			resume := &command.ResumeVersion{Key: ci, Version: 1}
			f.ok(suspend(1))
			withheld := f.signedBy("ops", deactivate(1))
			f.signed(resume)
			f.ok(suspend(1))
			return withheld
		}, "modified after signing"},
	} {
		t.Run(name, func(t *testing.T) {
			f := requiringSignatures(t)
			cmd := test.forge(f)
			o := f.propose(cmd)
			if o.Code != state.SignatureRequired || !strings.Contains(o.Detail, test.want) {
				t.Errorf("got %q (%s), want signature_required with %q", o.Code, o.Detail, test.want)
			}
			if r := f.l.View().Cluster().Rejected; r == nil || r.Count != 1 || r.Index != o.Index || r.Command != cmd.Body.Kind().String() {
				t.Errorf("the rejection is recorded as %+v", r)
			}
		})
	}
}

func TestSignedChangeExecutesOnce(t *testing.T) {
	l, _ := ledgertest.NewSigned(t, "n1")
	f := &fixture{TB: t, l: l}
	f.signed(withCertificate("ops", lifecycle.Admin, "*"))
	cmd := f.signedBy("ops", &command.AddJoinToken{ID: "token-0001", PublicKey: make([]byte, 32), ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour)})
	first := f.propose(cmd)
	if again := f.propose(cmd); !first.OK() || !again.Replayed {
		t.Errorf("got %+v and then %+v, want one execution", first, again)
	}
	found, err := f.l.View().SignedStatements(cmd.Header.RequestID)
	if err != nil || len(found) != 1 || found[0].Actor != "ops" || !strings.Contains(string(found[0].Text), "join-token: token-0001\n") {
		t.Errorf("got statements %+v and error %v", found, err)
	}
	f.pass(25 * lifecycle.Hour)
	if o := f.propose(cmd); o.Code != state.StaleRequestID {
		t.Errorf("a replay after a day got %q", o.Code)
	}
}

func TestUnsignedTokenCannotSign(t *testing.T) {
	f := requiringSignatures(t)
	f.signed(withCertificate("bot", lifecycle.Signer, "ci"))
	token := func(id string) *command.AddToken {
		return &command.AddToken{ID: id, Principal: "bot", Hash: []byte(strings.Repeat(id, 4)), ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour)}
	}
	if o := f.as("bot", token("unsigned")); !o.OK() {
		t.Fatal(o.Err())
	}
	if o := f.propose(f.signedBy("bot", token("loggedin"))); !o.OK() {
		t.Fatal(o.Err())
	}
	for id, want := range map[string]state.Lack{"unsigned": state.LacksToken, "loggedin": 0} {
		if got := f.l.View().RightToSign(state.SigningRequest{Node: f.nodes[0], Key: ci, Principal: "bot", TokenID: id}).Lacks; got != want {
			t.Errorf("token %s lacks %b, want %b", id, got, want)
		}
	}
}

func TestSwitchingSignedChangesIsSigned(t *testing.T) {
	to := func(f *fixture, value lifecycle.SignedChanges) command.Body {
		return f.settings(func(s *lifecycle.Settings) { s.SignedChanges = value })
	}
	on, off, old := newFixture(t), requiringSignatures(t), newFixtureWithFormat(t, command.Format4)
	if o := on.l.Do(t, to(on, lifecycle.SignaturesRequired)); o.Code != state.SignatureRequired {
		t.Errorf("an unsigned switch to required got %q", o.Code)
	}
	if o := off.l.Do(t, to(off, lifecycle.SignaturesOptional)); o.Code != state.SignatureRequired {
		t.Errorf("an unsigned switch to optional got %q", o.Code)
	}
	off.signed(to(off, lifecycle.SignaturesOptional))
	off.ok(withCertificate("unsigned", lifecycle.Auditor, "*"))
	old.no(state.FormatTooLow, to(old, lifecycle.SignaturesRequired))
}

func TestLastSigningAdminRemains(t *testing.T) {
	f := requiringSignatures(t)
	without := withCertificate("ops", lifecycle.Admin, "*")
	without.Principal.Certs, without.Replace = nil, true
	f.ok(without)
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: ledgertest.Admin})
	without.Principal.Name = ledgertest.Admin
	f.no(state.IllegalTransition, without)
}

// withTwoSigningAdmins requires signatures and approvals. It returns the changes that remove the
// signing keys of its two admins.
func withTwoSigningAdmins(t *testing.T, format uint64) (f *fixture, admin, ops *command.AddPrincipal) {
	f = newFixtureWithFormat(t, format)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	f.l.RequireSignatures(t)
	f.signed(f.settings(func(s *lifecycle.Settings) { s.Approvals, s.BreakGlass = allRules(), []string{ledgertest.Admin} }))
	admin, ops = withCertificate(ledgertest.Admin, lifecycle.Admin, "*"), withCertificate("ops", lifecycle.Admin, "*")
	admin.Principal.Certs, admin.Replace, ops.Principal.Certs, ops.Replace = nil, true, nil, true
	return f, admin, ops
}

func TestPlansKeepLastSigningAdmin(t *testing.T) {
	glass := func(body command.Body) command.Body {
		return &command.BreakGlass{Plan: command.PlanOf(body), Reason: "urgent"}
	}
	for way, build := range map[string]func(f *fixture, admin, ops command.Body) *command.Command{
		"break-glass": func(f *fixture, admin, ops command.Body) *command.Command {
			f.signed(glass(ops))
			return f.signedBy(ledgertest.Admin, glass(admin))
		},
		"opening a proposal": func(f *fixture, admin, ops command.Body) *command.Command {
			f.signed(glass(ops))
			return f.signedBy(ledgertest.Admin, f.opening(1, admin))
		},
		"executing an earlier proposal": func(f *fixture, admin, ops command.Body) *command.Command {
			f.signed(f.opening(1, admin))
			f.approvedBy(1, "alice", "bob")
			f.signed(glass(ops))
			return f.l.Command(f.execution(1, admin))
		},
	} {
		// Before format 6, such an entry was accepted, and must be replayed.
		for format, want := range map[uint64]state.Code{command.Format5: state.OK, command.Format6: state.IllegalTransition} {
			t.Run(fmt.Sprint(way, " in format ", format), func(t *testing.T) {
				f, admin, ops := withTwoSigningAdmins(t, format)
				cmd := build(f, admin, ops)
				if o := state.DryRun(f.l.View(), cmd); o.Code != want || (!o.OK() && !strings.Contains(o.Detail, "who can sign")) {
					t.Errorf("the dry run got %q (%s), want %q", o.Code, o.Detail, want)
				}
				if o := f.propose(cmd); o.Code != want {
					t.Errorf("got %q (%s), want %q", o.Code, o.Detail, want)
				}
				if want != state.OK && !f.l.View().Principal(ledgertest.Admin).CanSignChanges() {
					t.Error("the last admin lost the signing key")
				}
			})
		}
	}
}

func TestProposalToRequireSignaturesNeedsSigningAdmin(t *testing.T) {
	f, admin, ops := withTwoSigningAdmins(t, command.Format6)
	setTo := func(value lifecycle.SignedChanges) command.Body {
		return f.settings(func(s *lifecycle.Settings) { s.SignedChanges = value })
	}
	f.signed(&command.BreakGlass{Plan: command.PlanOf(setTo(lifecycle.SignaturesOptional)), Reason: "urgent"})
	require := setTo(lifecycle.SignaturesRequired)
	f.signed(f.opening(1, require))
	f.approvedBy(1, "alice", "bob")
	for _, without := range []command.Body{admin, ops} {
		f.ok(&command.BreakGlass{Plan: command.PlanOf(without), Reason: "urgent"})
	}
	f.no(state.IllegalTransition, f.execution(1, require))
}

// A cluster of format 5 may have lost its last signing admin through a proposal.
func TestRevocationNeedsNoSigningAdmin(t *testing.T) {
	f, admin, ops := withTwoSigningAdmins(t, command.Format5)
	f.signed(withCertificate("auditor", lifecycle.Auditor, "*"))
	for _, without := range []command.Body{ops, admin} {
		f.signed(&command.BreakGlass{Plan: command.PlanOf(without), Reason: "urgent"})
	}
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: "auditor"})
	f.ok(&command.RaiseFormat{Format: command.Format6})
	f.ok(&command.RevokePrincipal{Name: "auditor"})
}

func TestEndingASuspensionIsSigned(t *testing.T) {
	for _, body := range []command.Body{&command.DeactivateVersion{Key: ci, Version: 1}, revoke(lifecycle.Superseded)} {
		f := requiringSignatures(t)
		f.ok(suspend(1))
		if o := f.l.Do(t, body); o.OK() {
			t.Errorf("an unsigned %s ended a suspension", body.Kind())
		}
		f.signed(body)
		f.state(1, lifecycle.Deactivated)
	}
	f := requiringSignatures(t)
	f.ok(suspend(1))
	f.ok(revoke(lifecycle.KeyCompromise))
}

func withRoles(replace bool, roles ...lifecycle.Role) *command.AddPrincipal {
	c := &command.AddPrincipal{Replace: replace, Principal: command.PrincipalRecord{Name: "web", Kind: lifecycle.Service}}
	for _, role := range roles {
		c.Principal.Grants = append(c.Principal.Grants, lifecycle.Grant{Role: role, Keys: "*"})
	}
	return c
}

// withNarrowAuditorRule has a signer, web, whose auditor role keeps it from a rule for all names.
func withNarrowAuditorRule(t *testing.T) *fixture {
	f := requiringSignatures(t)
	terms := compose.BuiltinProfiles()["server"]
	terms.Names = []lifecycle.NameRule{{Requester: "role:auditor", DNS: []string{"a.test"}}, {Requester: "*", DNS: []string{"**"}}}
	f.signed(&command.SetProfile{Name: "web", Terms: terms})
	f.signed(withRoles(false, lifecycle.Signer, lifecycle.Auditor, lifecycle.Operator))
	return f
}

func TestRemovingARoleThatSelectsARuleIsSigned(t *testing.T) {
	f := withNarrowAuditorRule(t)
	f.ok(withRoles(true, lifecycle.Signer, lifecycle.Auditor))
	if o := f.l.Do(t, withRoles(true, lifecycle.Signer)); o.Code != state.SignatureRequired {
		t.Errorf("removing the role of the narrower rule got %q", o.Code)
	}
	f.ok(withRoles(true))
}

func TestReappliedRoleRemovalReachesNoWiderRule(t *testing.T) {
	f := withNarrowAuditorRule(t)
	f.l.Do(t, &command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Kind: lifecycle.PrincipalNarrowed, Name: "web", At: f.l.Clock().At(),
		CreatedAt: f.l.View().Principal("web").Created.At, Remaining: &lifecycle.Remaining{Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}}}}})
	if grants := f.l.View().Principal("web").Grants; len(grants) > 0 {
		t.Errorf("web keeps %v", grants)
	}
}

func TestKeyWithoutSuccessorIsNotDestroyedUnsigned(t *testing.T) {
	f := newFixture(t).active(1)
	policy := f.l.View().Key(ci).Policy
	policy.DestroyRetired = true
	f.ok(&command.SetPolicy{Key: ci, Policy: policy})
	f.l.RequireSignatures(t)
	f.ok(&command.DeactivateVersion{Key: ci, Version: 1})
	f.l.Must(t, &command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Kind: lifecycle.VersionUnpublished, Key: ci, Version: 1, At: f.l.Clock().At()}}})
	if !f.version(1).Withdrawn {
		t.Fatal("the version is still published")
	}
	if o := f.as("system", &command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: f.l.Clock().At().Add(400 * lifecycle.Day)}); o.Code != state.SignatureRequired {
		t.Errorf("got %q, want signature_required", o.Code)
	}
}
