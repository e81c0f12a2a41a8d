package issuing_test

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A fenceCase is a use of a command that opens a fence.
type fenceCase struct {
	name     string
	prepare  func(*testing.T, *ledgertest.Ledger) // runs before the calls
	commands []command.Body                       // each must open a fence
	stops    func(signingCall) bool               // the calls that lose their right

	// retrievable is set if the caller and the key stay trusted. A retry then returns a stored
	// certificate, because the log recorded it before the command.
	retrievable bool
	endsLease   bool // the fence waits for the node's lease to expire
}

// TestNothingIsReleasedAfterFence holds requests just before their release checks, and runs a command
// that ends their right. Every command that the table declares as fenced needs a case.
func TestNothingIsReleasedAfterFence(t *testing.T) {
	w := newReleaseWorld(t)
	cases := slices.Concat(w.callerCases(), w.sourceCases(), w.keyCases(), w.chainCases(), w.clusterCases())
	for _, row := range access.Table {
		covers := func(c fenceCase) bool { return c.commands[0].Kind() == row.Kind }
		if (row.Ends == access.Fenced || row.Ends == access.Replaced) && !slices.ContainsFunc(cases, covers) {
			t.Errorf("%s opens a fence: add a fenceCase for %s", row.Title(), row.Kind)
		}
	}
	t.Run("no command", func(t *testing.T) {
		for i, err := range w.fork(t).hold(t, w.calls)() {
			if err != nil {
				t.Errorf("%s: %v", w.calls[i], err)
			}
		}
	})
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) { c.run(t, w) })
	}
}

func (c fenceCase) run(t *testing.T, w *releaseWorld) {
	n := w.fork(t)
	if c.prepare != nil {
		c.prepare(t, n.log.Ledger)
	}
	calls := slices.DeleteFunc(slices.Clone(w.calls), func(r signingCall) bool { return !c.stops(r) })
	if len(calls) == 0 {
		t.Fatal("the case stops no call")
	}
	resume := n.hold(t, calls)
	for _, body := range c.commands {
		if o := n.log.Do(t, body); !o.OK() || n.log.View().Fence(o.Index) == nil {
			t.Errorf("%s opened no fence: %v", body.Kind(), o.Err())
		}
	}
	if c.endsLease {
		n.log.TakeLease("expired")
	}
	for i, err := range resume() {
		switch call := calls[i]; {
		case err == nil:
			t.Errorf("released: %s", call)
		case call.stored() && !c.retrievable && call.send(n) == nil:
			t.Errorf("released on retry: %s", call)
		}
	}
}

func everyCall(signingCall) bool { return true }

func with(credentials ...credential) func(signingCall) bool {
	return func(r signingCall) bool { return slices.Contains(credentials, r.credential) }
}

func ofApp(r signingCall) bool { return !with(anonymous, consumerLogin)(r) }

func one(body command.Body) []command.Body { return []command.Body{body} }

func (w *releaseWorld) callerCases() []fenceCase {
	withoutCert := w.app(func(p *command.PrincipalRecord) { p.Certs = nil })
	otherAudience, otherKeys := w.idp("jobs"), []lifecycle.IDPKey{{KID: "next", SPKI: spkiOf(pkitest.Key(w.t))}}
	otherAudience.Audience, otherAudience.Replace = "other", true
	otherClaim := w.idp("people")
	otherClaim.SSO.PersonClaim, otherClaim.Replace = "sub", true
	rival := &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "rival", Kind: lifecycle.Service, Identities: w.app(nil).Principal.Identities[:1]}}
	requireApprovals := func(t *testing.T, l *ledgertest.Ledger) {
		key := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(pkitest.Key(w.t).Public())))))
		l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ben", Kind: lifecycle.Person, SSHKeys: []string{key},
			Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}})
		s := l.View().Cluster().Settings
		s.BreakGlass = []string{ledgertest.Admin}
		for _, verb := range lifecycle.ApprovalVerbs {
			s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ben"}})
		}
		l.Must(t, &command.SetSettings{Settings: s})
	}
	return []fenceCase{
		{name: "principal revoked", commands: one(&command.RevokePrincipal{Name: "app"}), stops: ofApp},
		{name: "consumer's principal revoked", commands: one(&command.RevokePrincipal{Name: "verifier"}), stops: with(consumerLogin)},
		{name: "roles removed", commands: one(w.app(func(p *command.PrincipalRecord) { p.Grants = nil })), stops: ofApp},
		{name: "role of a profile's rule removed", commands: one(w.app(func(p *command.PrincipalRecord) { p.Grants = p.Grants[:1] })), retrievable: true,
			stops: func(r signingCall) bool { return r.stored() || r.is(unstoredCert, issuerCSR) }},
		{name: "client certificate removed", commands: one(withoutCert), stops: with(clientCert)},
		{name: "JWT rules removed", commands: one(w.app(func(p *command.PrincipalRecord) { p.Identities = nil })), stops: with(workloadJWT, personLogin)},
		{name: "JWT rule shared", commands: one(rival), stops: with(workloadJWT)},
		{name: "limited to single sign-on", commands: one(w.app(func(p *command.PrincipalRecord) { p.SSOOnly, p.Certs, p.Identities = true, nil, p.Identities[1:] })),
			stops: with(apiToken, clientCert, workloadJWT, acmeAccount, certificateKey)},
		{name: "break glass", prepare: requireApprovals, commands: one(&command.BreakGlass{Plan: command.PlanOf(withoutCert), Reason: "stolen"}), stops: with(clientCert)},
		{name: "token revoked", commands: one(&command.RevokeToken{ID: "app-token"}), stops: with(apiToken)},
		{name: "ACME account revoked", commands: one(&command.RevokeToken{ID: "app-account"}), stops: func(r signingCall) bool { return r.source == acmeAccount }},
		{name: "ACME account rekeyed", commands: one(&command.ChangeAccount{ID: "app-account", SPKI: spkiOf(pkitest.Key(w.t))}), stops: with(acmeAccount)},
		{name: "providers removed", commands: []command.Body{&command.RemoveIDP{Name: "jobs"}, &command.RemoveIDP{Name: "people"}}, stops: with(workloadJWT, personLogin)},
		{name: "providers changed", commands: []command.Body{otherAudience, otherClaim}, stops: with(workloadJWT, personLogin)},
		{name: "provider's key withdrawn", stops: with(workloadJWT, personLogin),
			commands: []command.Body{&command.RecordIDPKeys{Name: "jobs", Keys: otherKeys}, &command.RecordIDPKeys{Name: "people", Keys: otherKeys}}},
		{name: "lost revocation reapplied", stops: ofApp,
			commands: one(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Kind: lifecycle.PrincipalRevoked, Name: "app", At: w.Now()}}})},
	}
}

// sourceCases report a credential as compromised, which also stops the renewals that derive from it.
func (w *releaseWorld) sourceCases() (cases []fenceCase) {
	for source, credentials := range map[lifecycle.Source][]credential{
		lifecycle.FromToken.Of("app-token"):   {apiToken},
		lifecycle.FromToken.Of("app-account"): {acmeAccount},
		lifecycle.FromIDP.Of("jobs"):          {workloadJWT},
		lifecycle.FromIDP.Of("people"):        {personLogin},
		appPerson.Source():                    {personLogin},
	} {
		cases = append(cases, fenceCase{name: "compromised " + string(source), commands: one(&command.RevokeSources{Sources: []lifecycle.Source{source}}),
			stops: func(r signingCall) bool { return slices.Contains(credentials, r.source) }})
	}
	return cases
}

func (w *releaseWorld) keyCases() []fenceCase {
	each := func(build func(lifecycle.KeyID) command.Body) (bodies []command.Body) {
		for _, key := range signingKeys {
			bodies = append(bodies, build(key))
		}
		return bodies
	}
	active := func(r signingCall) bool { return slices.Contains(signingKeys, r.key) }
	elsewhere := w.nodes[1].id
	successors := func(t *testing.T, l *ledgertest.Ledger) {
		for _, key := range signingKeys {
			l.Must(t, &command.PrepareVersion{Key: key, Version: 2, Instances: w.intent(key, 2, elsewhere)})
			w.bind(t, l, key, 2)
		}
		for _, key := range []lifecycle.KeyID{"corp", "tsa"} {
			l.Must(t, &command.SkipGate{Key: key, Version: 2, Gate: lifecycle.GateActivate, Comment: "it has no certificate"})
		}
	}
	restrict := func(key lifecycle.KeyID) command.Body {
		policy := w.View().Key(key).Policy
		policy.AllowedCallers = []string{"ada"}
		return &command.SetPolicy{Key: key, Policy: policy}
	}
	return []fenceCase{
		{name: "keys suspended", stops: active, commands: each(func(key lifecycle.KeyID) command.Body {
			return &command.SuspendVersion{Key: key, Version: 1, Comment: "test"}
		})},
		{name: "keys deactivated", stops: active, retrievable: true, commands: each(func(key lifecycle.KeyID) command.Body {
			return &command.DeactivateVersion{Key: key, Version: 1, Comment: "test"}
		})},
		{name: "keys revoked", stops: active, commands: each(func(key lifecycle.KeyID) command.Body {
			return &command.Revoke{Key: key, Reason: lifecycle.Superseded}
		})},
		{name: "instances revoked", stops: active, commands: each(func(key lifecycle.KeyID) command.Body {
			return &command.Revoke{Key: key, Node: w.node, Reason: lifecycle.KeyCompromise}
		})},
		{name: "keys replaced", stops: active, commands: each(func(key lifecycle.KeyID) command.Body {
			return &command.Replace{Key: key, Version: 2, Instances: w.intent(key, 2, elsewhere), Reason: lifecycle.KeyCompromise}
		})},
		// A rotation revokes nothing, so a request retrieves its stored certificate by itself.
		{name: "successors activated", prepare: successors, stops: func(r signingCall) bool { return active(r) && !r.stored() },
			commands: each(func(key lifecycle.KeyID) command.Body {
				return &command.ActivateVersion{Key: key, Version: 2, Early: true, Comment: "test"}
			})},
		{name: "rotation rolled back", commands: one(&command.RollBack{Key: "external", Version: 2, Comment: "test"}),
			stops: func(r signingCall) bool { return r.is(issuerCSR) }},
		{name: "callers restricted", commands: []command.Body{restrict("plain"), restrict("strict"), restrict("tokens"), restrict("ssh"), restrict("corp")},
			stops: func(r signingCall) bool { return active(r) && ofApp(r) }},
	}
}

func (w *releaseWorld) chainCases() []fenceCase {
	belowCorp := func(r signingCall) bool { return r.key == "corp" || r.key == "tsa" }
	unstored := func(r signingCall) bool { return r.is(unstoredCert) }
	revoke := func(serial lifecycle.Serial) []command.Body {
		return one(&command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.Superseded}}})
	}
	setIssuer := func(edit func(*lifecycle.IssuerTerms)) []command.Body {
		terms := w.View().Issuer("corp").IssuerTerms
		edit(&terms)
		return one(&command.SetIssuer{Issuer: "corp", Terms: terms})
	}
	corp := w.ca("corp").Serial
	return []fenceCase{
		{name: "CA certificate revoked", commands: revoke(lifecycle.Serial(corp)), stops: belowCorp},
		{name: "CA certificate revoked without unstored certificates", commands: revoke(lifecycle.Serial(corp)), stops: with(anonymous)},
		{name: "CA certificate on an imported CRL", stops: belowCorp, commands: one(&command.ImportCRL{Issuer: "mid",
			CRL:     lifecycle.ImportedCRL{SHA256: make([]byte, 32), ThisUpdate: w.Now(), Entries: 1},
			Entries: []lifecycle.CRLEntry{{Serial: lifecycle.NewRawSerial(corp), At: w.Now(), Reason: lifecycle.Superseded}}})},
		{name: "parent's key compromised", commands: one(&command.Revoke{Key: "mid", Reason: lifecycle.KeyCompromise}), stops: belowCorp},
		{name: "parent revoked by the root", commands: one(w.rootCRL(1, w.mid, lifecycle.CACompromise)), stops: belowCorp},
		{name: "parent put on hold by the root", commands: one(w.rootCRL(1, w.mid, lifecycle.CertificateHold)), stops: belowCorp},
		{name: "timestamp certificate revoked", commands: revoke(w.View().Instance("tsa", 1, w.node).Certificate.Serial), stops: with(anonymous)},
		{name: "ACME turned off", commands: setIssuer(func(t *lifecycle.IssuerTerms) { t.ACME = nil }), stops: with(acmeAccount)},
		{name: "profile narrowed", commands: one(w.unstoredProfile("other.test")), stops: unstored},
		{name: "profile dropped", commands: one(&command.DropProfile{Name: "unstored"}), stops: unstored,
			prepare: func(t *testing.T, l *ledgertest.Ledger) {
				l.Must(t, setIssuer(func(terms *lifecycle.IssuerTerms) { terms.ACME = terms.ACME[:1] })[0])
			}},
	}
}

func (w *releaseWorld) clusterCases() []fenceCase {
	settings := w.View().Cluster().Settings
	settings.Lease = 2 * lifecycle.Second
	return []fenceCase{
		{name: "node quarantined", commands: one(&command.SetNodeStatus{ID: w.node, Status: lifecycle.Quarantined, Reason: "test"}), stops: everyCall, retrievable: true},
		{name: "node no longer signs", commands: one(&command.SetNodeRoles{ID: w.node}), stops: everyCall, retrievable: true},
		{name: "lease shortened", commands: one(&command.SetSettings{Settings: settings}), stops: everyCall, retrievable: true, endsLease: true},
	}
}
