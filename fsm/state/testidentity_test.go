package state_test

import (
	"bytes"
	"crypto/x509"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// probedAs returns the registration of eu with a test identity, or without one if name is empty.
func probedAs(name string, keys ...lifecycle.KeyID) command.ConsumerRecord {
	r := verifier(eu, lifecycle.Required, 1, append([]lifecycle.KeyID{ci}, keys...)...)
	if name != "" {
		r.TestIdentity = &command.TestIdentity{Name: name, Audience: "api"}
	}
	return r
}

func (f *fixture) enrollingWithKey(token, key string) *command.EnrolConsumer {
	f.Helper()
	spki, err := x509.MarshalPKIXPublicKey(ledgertest.PrincipalKey(key).Public())
	if err != nil {
		f.Fatal(err)
	}
	c := f.enrolling(eu, token)
	c.ProbeKey = spki
	return c
}

// enrollingAgain returns an update with a new enrolment token.
func (f *fixture) enrollingAgain(r command.ConsumerRecord) *command.UpdateConsumer {
	return &command.UpdateConsumer{Consumer: r, Enrolment: &f.registering(r).Enrolment}
}

func (f *fixture) testIdentity() *lifecycle.TestIdentity { return f.l.View().TestIdentity(eu) }

// withTestIdentity returns a cluster in which erin, with her token token-erin, gave eu a test identity, and
// eu has enrolled with a probe key as token-eu.
func withTestIdentity(t testing.TB) *fixture {
	f := newFixture(t).active(1)
	f.ok(signer("erin", "*"))
	f.ok(&command.AddToken{ID: "token-erin", Principal: "erin", Hash: secretHash("erin"), ExpiresAt: f.now().Add(lifecycle.Hour)})
	cmd := f.l.Command(f.registering(probedAs("probe")))
	cmd.Header.Actor, cmd.Header.Source = "erin", "token:token-erin"
	if o := f.propose(cmd); !o.OK() {
		t.Fatal(o.Err())
	}
	f.ok(f.enrollingWithKey("token-eu", "probe"))
	return f
}

func TestGateSaysWhenATestTokenCannotProveTheNextVersion(t *testing.T) {
	for identity, want := range map[string]state.ProbeObstacle{"": state.ProbeUndecided, "probe": state.ProbeNeedsFiles} {
		f := newFixture(t).active(1)
		f.ok(f.registering(probedAs(identity)))
		old := f.published(2).kids(1)
		c := confirming(eu, old, old, "web-1")
		c.Items[0].Report = &lifecycle.VerifierReport{Files: lifecycle.NoFiles, Probe: new(lifecycle.ProbeResult),
			Endpoints: []lifecycle.ProbedEndpoint{{Target: "https://web-1/"}}}
		f.says(c)
		if h := f.holds(lifecycle.GateActivate, 2, eu+" 0/1"); len(h) == 1 && h[0].Probe != want {
			t.Errorf("with the test identity %q: got %q", identity, h[0].Probe)
		}
	}
}

func TestTestIdentityNames(t *testing.T) {
	f := newFixture(t).active(1)
	for _, name := range []string{"admin", "Admin", eu} {
		f.no(state.Invalid, f.registering(probedAs(name)))
	}
	r := probedAs("Probe")
	r.TestIdentity.Audience = ""
	f.no(state.Invalid, f.registering(r))

	limited := policy()
	limited.Audiences, limited.Issuer = []string{"api"}, "https://keys.test"
	f.ok(&command.SetPolicy{Key: ci, Policy: limited})
	r.TestIdentity.Audience = "other"
	f.no(state.Denied, f.registering(r))
	r.TestIdentity.Audience, r.TestIdentity.Issuer = "api", "https://other.test"
	f.no(state.Denied, f.registering(r))

	f.ok(f.registering(probedAs("Probe")))
	f.no(state.AlreadyExists, signer("probe", "*"))
	f.no(state.AlreadyExists, f.registering(verifier("probe", lifecycle.Observer, 1, ci)))
}

func TestOnlyLaterCredentialsUseATestIdentity(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.registering(probedAs("")))
	f.no(state.PreconditionFailed, f.enrollingWithKey("token-early", "probe"))
	f.ok(&command.UpdateConsumer{Consumer: probedAs("probe")})
	f.no(state.Denied, f.enrollingWithKey("token-early", "probe"))
	f.ok(f.enrolling(eu, "token-early"))
	if o := f.as(eu, &command.AddToken{ID: "token-own", Principal: eu, Hash: secretHash("own"), ExpiresAt: f.now().Add(lifecycle.Hour)}); !o.OK() {
		t.Fatal(o.Err())
	}
	f.ok(&command.AddToken{ID: "token-given", Principal: eu, Hash: secretHash("given"), ExpiresAt: f.now().Add(lifecycle.Hour)})
	f.ok(f.enrollingAgain(probedAs("probe")))
	f.ok(withCertificate("ops", lifecycle.Auditor, "*"))
	f.no(state.KeyReused, f.enrollingWithKey("token-late", "ops"))
	enrol := f.enrollingWithKey("token-late", "probe")
	enrolled := f.ok(enrol)
	for token, want := range map[string]bool{"token-early": false, "token-own": false, "token-given": true, "token-late": true} {
		if got := f.testIdentity().AllowsToken(token); got != want {
			t.Errorf("%s obtains JWTs: got %t", token, got)
		}
	}

	same := probedAs("probe")
	same.Expect = 2
	f.ok(f.enrollingAgain(same))
	if got := f.testIdentity(); !bytes.Equal(got.PublicKey, enrol.ProbeKey) || got.Index != enrolled.Index {
		t.Errorf("an update without new names changed the identity to %+v", got)
	}
	renamed := f.ok(&command.UpdateConsumer{Consumer: probedAs("other")})
	if got := f.testIdentity(); got.PublicKey != nil || got.AllowsToken("token-late") || got.Index != renamed.Index {
		t.Errorf("a new name kept the old credentials: %+v", got)
	}
	f.no(state.Denied, f.enrollingWithKey("token-stale", "probe"))
}

func TestTestGrantsNeedTheSignerRoleAndApproval(t *testing.T) {
	f := withTestIdentity(t)
	f.ok(newKey("other", f.nodes...))
	f.ok(github(idpKey("k1")))
	newcomer := probedAs("probe")
	newcomer.Name = "newcomer"
	grants := map[string]command.Body{
		"register": f.registering(newcomer),
		"rename":   &command.UpdateConsumer{Consumer: probedAs("other")},
		"again":    f.enrollingAgain(probedAs("probe")),
		"extend":   &command.UpdateConsumer{Consumer: probedAs("probe", "other"), NewTestIdentity: true},
		"accept":   &command.UpdateConsumer{Consumer: probedAs("probe"), AcceptEnrolment: secretHash("digest")},
		"JWT rule": consumerRules(t, "github sub=api"),
		"token":    &command.AddToken{ID: "token-given", Principal: eu, Hash: secretHash("given"), ExpiresAt: f.now().Add(lifecycle.Hour)},
	}
	v := f.l.View()
	admin := v.Principal(ledgertest.Admin)
	withRole := *admin
	withRole.Grants = append([]lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}, admin.Grants...)
	for name, body := range grants {
		if v.MissingReferencePermission(admin, body) == "" {
			t.Errorf("%s needs no signer role", name)
		}
		if why := v.MissingReferencePermission(&withRole, body); why != "" {
			t.Errorf("%s: %s", name, why)
		}
	}
	limited := policy()
	limited.AllowedCallers = []string{"erin"}
	f.ok(&command.SetPolicy{Key: ci, Policy: limited})
	if f.l.View().MissingReferencePermission(&withRole, grants["again"]) == "" {
		t.Error("allowed_callers is ignored")
	}

	f.ok(approver("ada", ed25519Key("ada")))
	f.ok(f.settings(func(s *lifecycle.Settings) {
		for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApproveCluster, lifecycle.ApprovePrincipals} {
			s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ada"}})
		}
	}))
	for _, body := range grants {
		f.no(state.ApprovalRequired, body)
	}
	f.ok(f.opening(1, grants["register"]))
	f.approvedBy(1, "ada")
	f.ok(f.execution(1, grants["register"]))
	if f.l.View().TestIdentity("newcomer") == nil {
		t.Error("the approved registration has no test identity")
	}
	removal := &command.UpdateConsumer{Consumer: probedAs("")}
	if why := f.l.View().MissingReferencePermission(admin, removal); why != "" {
		t.Error(why)
	}
	f.ok(removal)
}

func TestExcusingProbeOptionsNeedApproval(t *testing.T) {
	f := governed(t)
	f.okApproved(f.registering(probedAs("")))
	clientsOnly, noProbe := probedAs(""), probedAs("")
	clientsOnly.ClientsOnly, noProbe.NoProbe = true, true
	f.no(state.ApprovalRequired, &command.UpdateConsumer{Consumer: clientsOnly})
	f.no(state.ApprovalRequired, &command.UpdateConsumer{Consumer: noProbe})
}

func TestUnsignedEnrolmentWaitsForASignedChange(t *testing.T) {
	f := withTestIdentity(t)
	f.ok(f.enrollingAgain(probedAs("probe")))
	admin := withCertificate("ops", lifecycle.Admin, "*")
	admin.Principal.Grants = append(admin.Principal.Grants, lifecycle.Grant{Role: lifecycle.Signer, Keys: "*"})
	f.ok(admin)
	f.l.RequireSignatures(t)
	before := f.testIdentity()

	enrol := f.enrollingWithKey("token-new", "new")
	f.ok(enrol)
	if got := f.testIdentity(); !bytes.Equal(got.PublicKey, before.PublicKey) || got.AllowsToken("token-new") || got.Index != before.Index {
		t.Fatalf("an unsigned enrolment changed the identity to %+v", got)
	}
	accept := func(tokenHash, key []byte) *command.UpdateConsumer {
		return &command.UpdateConsumer{Consumer: probedAs("probe"), AcceptEnrolment: lifecycle.EnrolmentDigest(tokenHash, key)}
	}
	for name, cmd := range map[string]*command.Command{
		"unsigned":      f.l.Command(accept(enrol.TokenHash, enrol.ProbeKey)),
		"no signer":     f.signedBy(ledgertest.Admin, accept(enrol.TokenHash, enrol.ProbeKey)),
		"another token": f.signedBy("ops", accept(secretHash("other"), enrol.ProbeKey)),
		"another key":   f.signedBy("ops", accept(enrol.TokenHash, before.PublicKey)),
	} {
		if f.propose(cmd).OK() {
			t.Fatalf("%s: accepted", name)
		}
	}
	if o := f.propose(f.signedBy("ops", accept(enrol.TokenHash, enrol.ProbeKey))); !o.OK() {
		t.Fatal(o.Err())
	}
	if got := f.testIdentity(); !bytes.Equal(got.PublicKey, enrol.ProbeKey) || !got.AllowsToken("token-new") || f.l.View().Token("token-new").Unsigned {
		t.Errorf("after the signed change, the identity is %+v", got)
	}
}

func TestSignedEnrolmentNeedsNoFurtherChange(t *testing.T) {
	f := withTestIdentity(t)
	admin := withCertificate("ops", lifecycle.Admin, "*")
	admin.Principal.Grants = append(admin.Principal.Grants, lifecycle.Grant{Role: lifecycle.Signer, Keys: "*"})
	f.ok(admin)
	f.l.RequireSignatures(t)
	rejected := func(what string, cmd *command.Command) {
		t.Helper()
		if o := f.propose(cmd); o.Code != state.SignatureRequired {
			t.Errorf("%s: got %q (%s)", what, o.Code, o.Detail)
		}
	}
	again := f.enrollingAgain(probedAs("probe"))
	again.Enrolment.SigningKey = publicLine("enrolment")
	substituted := f.signedBy("ops", again)
	again.Enrolment.SigningKey = publicLine("forged")
	rejected("a substituted enrolment key", substituted)
	again.Enrolment.SigningKey = publicLine("enrolment")
	if o := f.propose(f.signedBy("ops", again)); !o.OK() {
		t.Fatal(o.Err())
	}

	enrol := f.enrollingWithKey("token-new", "new")
	signedWith := func(key string, body command.Body) *command.Command {
		return f.l.SignedCommand(f, eu, tokenKey(key), body)
	}
	rejected("another key", signedWith("forged", enrol))
	rejected("another actor", f.signedBy("ops", enrol))
	rejected("another change", signedWith("enrolment", &command.AddToken{ID: "token-own", Principal: eu, Hash: secretHash("own"), ExpiresAt: f.now().Add(lifecycle.Hour)}))
	for what, edit := range map[string]func(*command.EnrolConsumer){
		"a substituted token":     func(c *command.EnrolConsumer) { c.TokenHash = secretHash("forged") },
		"a substituted probe key": func(c *command.EnrolConsumer) { c.ProbeKey = f.enrollingWithKey("token-new", "forged").ProbeKey },
	} {
		forged := *enrol
		cmd := signedWith("enrolment", &forged)
		edit(&forged)
		rejected(what, cmd)
	}
	if o := f.propose(signedWith("enrolment", enrol)); !o.OK() {
		t.Fatal(o.Err())
	}
	if got := f.testIdentity(); got.Pending != nil || !bytes.Equal(got.PublicKey, enrol.ProbeKey) || !got.AllowsToken("token-new") || f.l.View().Token("token-new").Unsigned {
		t.Errorf("after the signed enrolment, the identity is %+v", got)
	}
	rejected("a second use", signedWith("enrolment", f.enrollingWithKey("token-second", "second")))
}

// TestEndedTestIdentityStaysEnded also applies each entry's withdrawals to a state that lacks the entry.
func TestEndedTestIdentityStaysEnded(t *testing.T) {
	for name, change := range map[string]func(*fixture) command.Body{
		"retired":           func(*fixture) command.Body { return &command.RetireConsumer{Name: eu} },
		"principal revoked": func(*fixture) command.Body { return &command.RevokePrincipal{Name: eu} },
		"option removed":    func(*fixture) command.Body { return &command.UpdateConsumer{Consumer: probedAs("")} },
		"renamed":           func(*fixture) command.Body { return &command.UpdateConsumer{Consumer: probedAs("other")} },
		"its token":         func(*fixture) command.Body { return revokeSources("token:token-eu") },
		"erin's token":      func(*fixture) command.Body { return revokeSources("token:token-erin") },
		"erin":              func(*fixture) command.Body { return revokeSources("principal:erin") },
		"set again": func(*fixture) command.Body {
			return &command.UpdateConsumer{Consumer: probedAs("probe"), NewTestIdentity: true}
		},
		"key replaced": func(f *fixture) command.Body {
			f.ok(f.enrollingAgain(probedAs("probe")))
			return f.enrollingWithKey("token-new", "new")
		},
		"its JWT provider": func(f *fixture) command.Body {
			f.ok(github(idpKey("k1")))
			f.ok(consumerRules(f, "github sub=api"))
			return revokeSources("idp:github")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, restored := withTestIdentity(t), withTestIdentity(t)
			body := change(f)
			old, rows := f.testIdentity(), f.l.Rows()
			o := f.ok(body)
			v := f.l.View()
			if now := f.testIdentity(); now != nil && now.Index == old.Index {
				t.Fatalf("the identity is still %+v", now)
			}
			if name != "key replaced" && v.Fence(o.Index) == nil {
				t.Error("JWTs ended without a fence")
			}
			if err := checkContinuity(v, v, f.l.Rows()); err != nil {
				t.Error(err)
			}
			if err := checkContinuity(v, v, mixedRows{f.l.Rows(), state.TableConsumers, rows}); !errors.Is(err, state.ErrDiscontinuous) {
				t.Errorf("a snapshot with the old identity: got %v", err)
			}
			err := v.Withdrawals(o.Index-1, func(_ uint64, w *lifecycle.Withdrawal) bool {
				if w.Kind == lifecycle.TestIdentityEnded {
					restored.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{*w}})
				}
				return true
			})
			if err != nil || restored.testIdentity() != nil {
				t.Errorf("after a restore, the identity is %+v (%v)", restored.testIdentity(), err)
			}
		})
	}
}

func TestTestIdentityOutlastsOtherRevocations(t *testing.T) {
	f := withTestIdentity(t)
	f.ok(&command.AddToken{ID: "token-other", Principal: "erin", Hash: secretHash("other"), ExpiresAt: f.now().Add(lifecycle.Hour)})
	f.ok(revokeSources("token:token-other"))
	f.ok(&command.RevokeToken{ID: "token-eu"})
	f.ok(&command.RevokePrincipal{Name: "erin"})
	if f.testIdentity() == nil {
		t.Error("the identity has ended")
	}
}
