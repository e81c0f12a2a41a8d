package api

import (
	"crypto/ecdsa"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// bystanderCases has the revocations of each route. Each revokes a credential that a bystander has too.
var bystanderCases = map[string]map[string]func(*testing.T){
	"principal.add": forEachCredential(func(n *ssoNode, c wire.AddPrincipal) wire.Operation {
		c.Take = true
		return n.change(wire.PathPrincipals, c)
	}, false),
	"principal.revoke": forEachCredential(func(n *ssoNode, c wire.AddPrincipal) wire.Operation {
		return n.change(wire.Path(wire.PathRevokePrincipal, c.Name), struct{}{})
	}, false),
	"source.revoke": {
		"principal": subtests(forEachCredential(func(n *ssoNode, c wire.AddPrincipal) wire.Operation {
			n.change(wire.Path(wire.PathRevokePrincipal, c.Name), struct{}{})
			return n.report(lifecycle.FromPrincipal.Of(c.Name))
		}, true)),
		"credential": subtests(forEachCredential(func(n *ssoNode, c wire.AddPrincipal) wire.Operation {
			source := n.credentialOf(c.Name)
			c.Take = true
			n.change(wire.PathPrincipals, c)
			return n.report(source, lifecycle.FromUnrecorded.Of(c.Name))
		}, true)),
		"provider": revokesProvider(func(n *ssoNode) wire.Operation { return n.report("idp:partner") }, true),
		"person":   revokesPerson,
	},
	"idp.remove": {"provider": revokesProvider(func(n *ssoNode) wire.Operation {
		return n.change(wire.Path(wire.PathRemoveIDP, "partner"), struct{}{})
	}, false)},
	"cert.revoke": {"SSH key": revokesSSHKey(func(n *ssoNode, serial string) reply {
		return n.revoke("erin", "ssh", serial, lifecycle.KeyCompromise)
	})},
	"cert.revoke-one": {"SSH key": revokesSSHKey(func(n *ssoNode, serial string) reply {
		return n.ask("erin", "POST", wire.Path(wire.PathRevokeCertificate, serial), wire.RevokeCertificate{Reason: lifecycle.KeyCompromise})
	})},
}

const (
	aboutKey  = "it applies to a key or an issuer, and equally to all of its callers"
	aboutNode = "no two nodes have the same identity key"
)

// withoutBystander lists the other routes that take trust away, with the reason that there is no bystander.
var withoutBystander = map[string]string{
	"key.policy.set": aboutKey, "key.activate": aboutKey, "key.suspend": aboutKey, "key.deactivate": aboutKey, "key.revoke": aboutKey, "key.replace": aboutKey,
	"rotation.rollback": aboutKey, "issuer.set": aboutKey, "issuer.import-crl": aboutKey, "issuer.import-parent-crl": aboutKey,
	"profile.set": "it revokes no credential", "profile.put": "it revokes no credential", "profile.drop": "it revokes no credential",
	"node.promote": aboutNode, "node.demote": aboutNode, "node.quarantine": aboutNode, "node.remove": aboutNode,
	"cluster.set":  "it applies to every caller",
	"idp.add":      "it revokes nothing that was obtained with the provider's tokens",
	"token.revoke": "Apply rejects a second token with the same secret",
}

func TestRevocationSparesAndNamesBystander(t *testing.T) {
	for _, row := range access.Table {
		if row.Route == "" || !row.Emergency && row.Ends != access.Fenced && row.Ends != access.Replaced {
			continue
		}
		cases := bystanderCases[row.Route]
		if (len(cases) > 0) == (withoutBystander[row.Route] != "") {
			t.Errorf("%s takes trust away: add it to either bystanderCases or withoutBystander", row.Route)
		}
		if len(cases) > 0 {
			t.Run(row.Route, subtests(cases))
		}
	}
}

func TestBindingOfFormat6EndsWithItsCreator(t *testing.T) {
	n := startWithSSOIn(t, command.Format6)
	n.openIssuerToAll()
	const prefix = "0123456789abcdef"
	n.addHolder(wire.AddPrincipal{Name: "ops", Certs: []string{prefix + strings.Repeat("1", 48)}})
	caller := command.Header{Actor: "ops", Source: "cert:" + prefix}
	kept, lost := n.bindAs(caller, "bot-ops"), n.bindAs(caller, "bot-ops")
	kept.Source, lost.Source = caller.Source, caller.Source // format 6 did not record the principal
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "nobody", Add: true, Roles: []string{"admin:pay-*"}})
	get[wire.Operation](t, n.ask("nobody", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "pay-x", Kind: lifecycle.Service, Certs: []string{prefix + strings.Repeat("0", 48)}}))
	n.raiseTo(command.Format9)
	report := func(principal string) {
		n.change(wire.Path(wire.PathRevokePrincipal, principal), struct{}{})
		n.report(lifecycle.FromPrincipal.Of(principal))
	}
	report("pay-x")
	if err := n.useBinding(kept); err != nil {
		t.Errorf("the report of a team's account voided an admin's binding: %v", err)
	}
	report("ops")
	if n.useBinding(lost) == nil {
		t.Error("the binding outlived its creator")
	}
}

func subtests(cases map[string]func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		for name, run := range cases {
			t.Run(name, run)
		}
	}
}

// forEachCredential returns a case for each kind of credential that two principals can have. revoke gets
// the name and the credential of the principal to revoke.
func forEachCredential(revoke func(*ssoNode, wire.AddPrincipal) wire.Operation, compromised bool) map[string]func(*testing.T) {
	run := func(t *testing.T, target, bystander wire.AddPrincipal) {
		n := startWithSSO(t)
		n.addIssuerForAll()
		target.Name, bystander.Name = "target", "bystander"
		lost, kept := n.addHolder(target), n.addHolder(bystander)
		if got := n.certificates("source=principal:target"); len(got) != 2 || strings.Contains(got[0].Requester+got[1].Requester, "bystander") {
			t.Errorf("principal:target selects %+v, want only its own two certificates", got)
		}
		checkNamed(t, revoke(n, target), "bystander has "+string(n.credentialOf("bystander")))
		kept.checkKept()
		if compromised {
			lost.checkLost()
		}
	}
	return map[string]func(*testing.T){
		"SSH key": func(t *testing.T) {
			c := wire.AddPrincipal{SSHKeys: []string{newSSHKey(t)}}
			run(t, c, c)
		},
		"JWT rule": func(t *testing.T) {
			c := wire.AddPrincipal{JWTs: []string{"corp groups=ops"}}
			run(t, c, c)
		},
		"client certificate": func(t *testing.T) {
			const prefix = "0123456789abcdef" // all that a source has of the hash
			run(t, wire.AddPrincipal{Certs: []string{prefix + strings.Repeat("0", 48)}}, wire.AddPrincipal{Certs: []string{prefix + strings.Repeat("1", 48)}})
		},
	}
}

// revokesProvider returns a case for the provider partner, which has the same issuer as corp.
func revokesProvider(revoke func(*ssoNode) wire.Operation, compromised bool) func(*testing.T) {
	return func(t *testing.T) {
		n := startWithSSO(t)
		n.addIssuerForAll()
		n.change(wire.PathIDPs, n.sso("partner"))
		lost := n.addHolder(wire.AddPrincipal{Name: "target", JWTs: []string{"partner groups=ops"}})
		kept := n.addHolder(wire.AddPrincipal{Name: "bystander", JWTs: []string{"corp groups=ops"}})
		checkNamed(t, revoke(n), "identity provider corp has the same issuer")
		kept.checkKept()
		if compromised {
			lost.checkLost()
		}
	}
}

// revokesPerson revokes the first of two people who have used the same address.
func revokesPerson(t *testing.T) {
	n := startWithSSO(t)
	n.addIssuerForAll()
	hold := func(sub string) *holdings {
		n.logInAs(sub, sub, "dana@example.test")
		return n.obtain(sub, command.Header{Actor: "engineers", Source: n.credentialOf("engineers"), Person: "corp/dana@example.test", PersonSub: lifecycle.NewPersonSub("corp", sub)})
	}
	lost, kept := hold("first"), hold("second")
	checkNamed(t, n.report("person:corp/sub/first"), "corp/sub/second (dana@example.test) is another person")
	kept.checkKept()
	lost.checkLost()
	get[wire.WhoAmI](t, n.whoami("second"))
	_ = refused(t, n.whoami("first"), wire.Unauthenticated)
}

// revokesSSHKey returns a case in which erin reports a public key that carol has had certified too.
func revokesSSHKey(revoke func(n *ssoNode, serial string) reply) func(*testing.T) {
	return func(t *testing.T) {
		n := startWithSSO(t)
		sign := n.addSSHCA()
		get[wire.SSHCertificate](t, sign("carol"))
		checkNamed(t, get[wire.Operation](t, revoke(n, get[wire.SSHCertificate](t, sign("erin")).Serial)), "engineers:"+string(carolID))
		get[wire.SSHCertificate](t, sign("carol"))
		if got := n.certificates("state=good"); len(got) != 2 {
			t.Errorf("the valid certificates are %+v, want both of carol's", got)
		}
	}
}

func checkNamed(t *testing.T, op wire.Operation, want string) {
	t.Helper()
	if !slices.ContainsFunc(op.Warnings, func(w string) bool { return strings.Contains(w, want) }) {
		t.Errorf("no warning contains %q: %q", want, op.Warnings)
	}
}

// holdings are what a caller has obtained with a credential.
type holdings struct {
	*ssoNode
	id        string // of its API token and its join token
	principal *lifecycle.Principal
	key       *ecdsa.PrivateKey
	cert      wire.IssuedCertificate // requested with the token
	direct    *lifecycle.Certificate // requested with the credential itself
	binding   *authority.Binding
}

func (n *ssoNode) addHolder(p wire.AddPrincipal) *holdings {
	p.Roles = []string{"admin:*", "signer:*"}
	n.change(wire.PathPrincipals, p)
	return n.obtain(p.Name, command.Header{Actor: p.Name, Source: n.credentialOf(p.Name)})
}

// obtain proposes its entries directly, so that it works the same way for every kind of credential.
func (n *ssoNode) obtain(name string, caller command.Header) *holdings {
	h := &holdings{ssoNode: n, id: "token-of-" + name, key: newKey(n.t)}
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "bot-" + name, Roles: []string{"signer:*"}})
	n.setSecret(h.id, "chy_"+h.id)
	expires := n.clock.At().Add(lifecycle.Hour)
	n.proposeAs(caller, &command.AddToken{ID: h.id, Principal: "bot-" + name, Hash: tokenHash(secrets[h.id]), ExpiresAt: expires})
	n.proposeAs(caller, &command.AddJoinToken{ID: h.id, MACKey: tokenHash(h.id), ExpiresAt: expires})
	h.cert = get[wire.IssuedCertificate](n.t, n.issue(h.id, h.key))
	h.principal = n.ledger.View().Principal(caller.Actor)
	if caller.Person == "" { // a person's certificates never renew with their keys alone
		h.direct, h.binding = n.issueAs(caller), n.bindAs(caller, "bot-"+name)
	}
	return h
}

func (n *ssoNode) proposeAs(caller command.Header, body command.Body) {
	n.t.Helper()
	cmd := n.ledger.Command(body)
	caller.At, caller.Node = cmd.Header.At, cmd.Header.Node
	cmd.Header = caller
	if o, err := n.ledger.Propose(n.t.Context(), cmd); err != nil || !o.OK() {
		n.t.Fatalf("%s as %s: %+v, %v", body.Kind(), caller.Actor, o, err)
	}
}

func (h *holdings) checkKept() {
	h.t.Helper()
	v := h.ledger.View()
	get[wire.WhoAmI](h.t, h.whoami(h.id))
	get[wire.IssuedCertificate](h.t, h.renew("", h.cert, h.key))
	if t := v.JoinToken(h.id); t.ExpiresAt <= v.Clock() {
		h.t.Errorf("the bystander's join token has expired: %+v", t)
	}
	if p := v.Principal(h.principal.Name); p.RevokedAt != 0 || !reflect.DeepEqual(state.CredentialsOf(p), state.CredentialsOf(h.principal)) {
		h.t.Errorf("the bystander's principal has changed to %+v", p)
	}
	if h.binding != nil && h.useBinding(h.binding) != nil {
		h.t.Error("the bystander's ACME binding is void")
	}
	if why := h.whyDirectCannotRenew(); why != "" {
		h.t.Errorf("the bystander's certificate cannot renew itself: %s", why)
	}
}

func (h *holdings) checkLost() {
	h.t.Helper()
	_ = refused(h.t, h.whoami(h.id), wire.Unauthenticated)
	_ = refused(h.t, h.renew("", h.cert, h.key), wire.Denied)
	if v := h.ledger.View(); v.JoinToken(h.id).ExpiresAt > v.Clock() {
		h.t.Error("the join token is still valid")
	}
	if h.binding != nil && h.useBinding(h.binding) == nil {
		h.t.Error("the ACME binding is still valid")
	}
	if h.direct != nil && h.whyDirectCannotRenew() == "" {
		h.t.Error("the certificate can still renew itself")
	}
}

func (h *holdings) whyDirectCannotRenew() string {
	if h.direct == nil {
		return ""
	}
	why, err := h.ledger.View().RenewalNeedsCredentials(h.direct, 1)
	if err != nil {
		h.t.Fatal(err)
	}
	return why
}

// issueAs issues a certificate to a caller who is already authenticated.
func (n *ssoNode) issueAs(caller command.Header) *lifecycle.Certificate {
	n.t.Helper()
	_, err := n.api.Issuing.Issue(n.t.Context(), issuing.Order{Caller: authority.Caller{Principal: caller.Actor, Source: caller.Source},
		RequestID: newID(), ReceivedAt: n.elapsed(), Issuer: "ca", Profile: "server", CSR: []byte(request(n.t, newKey(n.t), "web.test"))})
	if err != nil {
		n.t.Fatal(err)
	}
	page, err := n.ledger.View().FindCertificates(state.CertQuery{Requester: caller.Actor})
	if err != nil {
		n.t.Fatal(err)
	}
	return page.Certificates[0]
}

func (n *ssoNode) bindAs(caller command.Header, principal string) *authority.Binding {
	n.t.Helper()
	req := authority.Request{Caller: authority.Caller{Principal: caller.Actor, Source: caller.Source}, RequestID: newID()}
	b, err := n.service.Bind(n.t.Context(), req, principal, "ca", 0, 1)
	if err != nil {
		n.t.Fatal(err)
	}
	return &b
}

func (n *ssoNode) useBinding(b *authority.Binding) error {
	_, err := n.service.AddBoundAccount(n.t.Context(), &command.AddAccount{ID: b.ID, Principal: b.Principal, Issuer: b.Issuer, SPKI: []byte("key of " + b.ID)}, b, "test")
	return err
}

func (n *ssoNode) credentialOf(principal string) lifecycle.Source {
	return state.CredentialsOf(n.ledger.View().Principal(principal))[0]
}

func (n *ssoNode) report(sources ...lifecycle.Source) wire.Operation {
	n.t.Helper()
	return n.change(wire.PathRevokeSources, wire.RevokeSources{Sources: sources})
}

func (n *ssoNode) whoami(as string) reply { return n.ask(as, "GET", wire.PathWhoAmI, nil) }

func (n *ssoNode) addIssuerForAll() {
	n.addIssuer()
	n.openIssuerToAll()
}

func (n *ssoNode) openIssuerToAll() {
	issuer := n.ledger.View().Issuer("ca").IssuerTerms
	issuer.ACME = []string{"server"}
	n.ledger.Must(n.t, &command.SetIssuer{Issuer: "ca", Terms: issuer})
	path := wire.Path(wire.PathProfile, "server")
	terms := get[wire.Profile](n.t, n.ask("admin", "GET", path, nil)).Terms
	terms.Names[0].Requester = "*"
	n.change(path, wire.SetProfile{Terms: terms})
}

// addSSHCA returns a function that requests a host certificate, always for the same public key.
func (n *ssoNode) addSSHCA() func(as string) reply {
	n.create(wire.CreateKey{Name: "ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	n.allowNames(lifecycle.ProfileSSHHost)
	request := wire.SignSSH{PublicKey: newSSHKey(n.t), Hosts: []string{"web.test"}}
	return func(as string) reply { return n.ask(as, "POST", wire.Path(wire.PathSSH, "ssh"), request) }
}

func newSSHKey(t testing.TB) string {
	key, err := ssh.NewPublicKey(newKey(t).Public())
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}
