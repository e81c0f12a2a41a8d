package api

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/pem"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const carolID lifecycle.PersonID = "corp/carol@example.test"

// ssoNode has the provider corp, whose users carol and erin log in as the principal engineers.
type ssoNode struct {
	*node
	provider *idptest.Provider
}

func startWithSSO(t *testing.T) *ssoNode {
	n := &ssoNode{start(t), idptest.New(t)}
	n.enableIssuing()
	n.change(wire.PathIDPs, n.sso("corp"))
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Roles: []string{"signer:*"}, JWTs: []string{"corp groups=eng"}})
	n.logIn("carol", "corp", "carol", "eng")
	n.logIn("erin", "corp", "erin", "eng")
	return n
}

func (n *ssoNode) sso(name string) wire.AddIDP {
	return wire.AddIDP{Name: name, Issuer: n.provider.URL, Audience: name + "-client", CA: n.provider.CA, SSO: true}
}

func (n *ssoNode) change(path string, body any) wire.Operation {
	n.t.Helper()
	return get[wire.Operation](n.t, n.ask("admin", "POST", path, body))
}

// setSecret makes a bearer token available to ask.
func (n *ssoNode) setSecret(as, token string) {
	secrets[as] = token
	n.t.Cleanup(func() { delete(secrets, as) })
}

func (n *ssoNode) logIn(as, provider, user string, groups ...string) {
	now := n.clock.Now().Unix()
	n.setSecret(as, n.provider.Token(provider+"-client", "sub", user, "email", user+"@example.test", "groups", groups, "iat", now, "exp", now+3600))
}

func (n *ssoNode) allowNames(profile string) {
	path := wire.Path(wire.PathProfile, profile)
	terms := get[wire.Profile](n.t, n.ask("admin", "GET", path, nil)).Terms
	terms.Names = []lifecycle.NameRule{{Requester: "engineers", DNS: []string{"*.test"}}}
	n.change(path, wire.SetProfile{Terms: terms})
}

func (n *ssoNode) addIssuer() {
	n.change(wire.PathIssuers, wire.CreateIssuer{Name: "ca", Kind: lifecycle.RootIssuer, Node: "n1", Owner: "o", Reason: "r"})
	n.bind("ca", 1)
	n.ledger.Must(n.t, &command.ActivateVersion{Key: "ca", Version: 1, Early: true, Comment: "test"})
	n.certifyIssuers()
	n.allowNames("server")
}

func (n *ssoNode) issue(as string, key *ecdsa.PrivateKey) reply {
	return n.ask(as, "POST", wire.Path(wire.PathIssueCertificate, "ca"), wire.IssueCertificate{Profile: "server", CSR: request(n.t, key, "web.test")})
}

func (n *ssoNode) renew(as string, old wire.IssuedCertificate, key *ecdsa.PrivateKey) reply {
	block, _ := pem.Decode([]byte(old.PEM))
	csr, id, now := request(n.t, key, "web.test"), newID(), n.clock.At()
	digest := sha256.Sum256(issuing.RenewalStatement(block.Bytes, id, now, []byte(csr)))
	proof, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	if err != nil {
		n.t.Fatal(err)
	}
	return n.ask(as, "POST", wire.Path(wire.PathRenewCertificate, old.Serial), wire.RenewCertificate{CSR: csr, At: wire.Time(now), Proof: proof}, wire.HeaderRequestID, id)
}

func (n *ssoNode) revoke(as, issuer, serial string, reason lifecycle.Reason) reply {
	return n.ask(as, "POST", wire.PathRevokeCertificates, wire.RevokeCertificates{Issuer: issuer, Serials: []string{serial}, Reason: reason})
}

func (n *ssoNode) certificates(query string) []wire.Certificate {
	n.t.Helper()
	return get[wire.List[wire.Certificate]](n.t, n.ask("admin", "GET", wire.PathCertificates+"?"+query, nil)).Items
}

func TestLoginProvidersListsOnlySSO(t *testing.T) {
	n := startWithSSO(t)
	workloads := n.sso("ci")
	workloads.SSO, workloads.Scopes = false, []string{"groups"}
	_ = refused(t, n.ask("admin", "POST", wire.PathIDPs, workloads), wire.Invalid)
	workloads.Scopes = nil
	n.change(wire.PathIDPs, workloads)

	corp := n.sso("corp")
	corp.Replace, corp.Scopes, corp.ClientSecret = true, []string{"a b"}, "not-confidential"
	_ = refused(t, n.ask("admin", "POST", wire.PathIDPs, corp), wire.Invalid)
	corp.Scopes = []string{"groups", "email"}
	if op := n.change(wire.PathIDPs, corp); !strings.Contains(strings.Join(op.Warnings, " "), "client secret is published") {
		t.Errorf("warnings = %q", op.Warnings)
	}
	got := get[wire.List[wire.LoginProvider]](t, n.ask("", "GET", wire.PathLoginProviders, nil)).Items
	if len(got) != 1 || got[0].Name != "corp" || got[0].ClientID != "corp-client" || got[0].ClientSecret != corp.ClientSecret || got[0].CA != corp.CA ||
		!slices.Equal(got[0].Scopes, []string{"openid", "email", "profile", "groups"}) {
		t.Errorf("providers = %+v", got)
	}
}

func TestPrincipalHeader(t *testing.T) {
	n := startWithSSO(t)
	op := n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "pki", Roles: []string{"operator"}, JWTs: []string{"corp groups=pki"}})
	if !strings.Contains(strings.Join(op.Warnings, " "), "pki has no SSH key") {
		t.Errorf("warnings = %q", op.Warnings)
	}
	n.logIn("carol", "corp", "carol", "eng", "pki")
	whoami := func(as string, header ...string) reply { return n.ask(as, "GET", wire.PathWhoAmI, nil, header...) }
	if e := refused(t, whoami("carol"), wire.AmbiguousPrincipal); !slices.Equal(e.Principals, []string{"engineers", "pki"}) {
		t.Errorf("error = %+v", e)
	}
	who := get[wire.WhoAmI](t, whoami("carol", wire.HeaderPrincipal, "pki"))
	if who.Principal != "pki" || who.Person != "carol@example.test" || who.PersonID != carolID || len(who.Roles) != 1 {
		t.Errorf("whoami = %+v", who)
	}
	_ = refused(t, whoami("erin", wire.HeaderPrincipal, "pki"), wire.Unauthenticated)
	_ = refused(t, whoami("signer", wire.HeaderPrincipal, "admin"), wire.Unauthenticated)
	_ = refused(t, whoami("erin", wire.HeaderPrincipal, ""), wire.Invalid)
}

func TestCertificateBelongsToPerson(t *testing.T) {
	n, key := startWithSSO(t), newKey(t)
	n.addIssuer()
	n.setSecret("shared", get[wire.CreatedToken](t, n.ask("admin", "POST", wire.PathTokens, wire.CreateToken{Principal: "engineers"})).Secret)
	first := get[wire.IssuedCertificate](t, n.issue("carol", key))
	get[wire.IssuedCertificate](t, n.issue("erin", newKey(t)))
	if got := n.certificates("person=carol@example.test"); len(got) != 1 || got[0].Serial != first.Serial || got[0].PersonID != carolID {
		t.Errorf("carol's certificates = %+v", got)
	}

	n.change(wire.PathIDPs, n.sso("partner"))
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Add: true, JWTs: []string{"partner groups=eng"}})
	n.logIn("namesake", "partner", "carol", "eng")
	_ = refused(t, n.renew("", first, key), wire.Denied)
	for _, other := range []string{"erin", "namesake", "shared"} {
		_ = refused(t, n.renew(other, first, key), wire.Denied)
		_ = refused(t, n.revoke(other, "ca", first.Serial, lifecycle.Superseded), wire.Denied)
		_ = refused(t, n.issue(other, key), wire.Code(state.KeyReused))
	}
	get[wire.IssuedCertificate](t, n.renew("carol", first, key))
	get[wire.Operation](t, n.revoke("carol", "ca", first.Serial, lifecycle.Superseded))

	_ = refused(t, n.ask("admin", "GET", wire.PathCertificates+"?person=carol@example.test", nil), wire.Invalid)
	_ = refused(t, n.ask("admin", "GET", wire.PathCertificates+"?person=", nil), wire.Invalid)
	_ = refused(t, n.ask("admin", "GET", wire.PathCertificates+"?person=crop/carol@example.test", nil), wire.IDPNotFound)
	for query, want := range map[string]int{"person=" + string(carolID): 2, "source=" + string(carolID.Source()): 2, "person=partner/carol@example.test": 0} {
		if got := n.certificates(query); len(got) != want {
			t.Errorf("%s: got %d certificates, want %d", query, len(got), want)
		}
	}

	events := get[wire.List[wire.Event]](t, n.ask("admin", "GET", wire.PathEvents+"?kind=cert", nil)).Items
	for _, kind := range []string{state.EventCertIssued, state.EventCertRevoked} {
		if !slices.ContainsFunc(events, func(e wire.Event) bool {
			return e.Kind == kind && string(e.Serial) == first.Serial && e.PersonID == carolID
		}) {
			t.Errorf("no event %s has the person: %+v", kind, events)
		}
	}
	records := get[wire.List[wire.AuditRecord]](t, n.ask("admin", "GET", wire.PathAudit+"?principal=engineers", nil)).Items
	for _, verb := range []string{"cert.issue", "cert.renew", string(permission.CertRevokeOwn)} {
		if !slices.ContainsFunc(records, func(r wire.AuditRecord) bool { return r.Verb == verb && r.PersonID == carolID }) {
			t.Errorf("no audit record of %s has the person: %+v", verb, records)
		}
	}
}

// A client of an older release sends these requests, because it does not know the fields.
func TestReplaceCannotDropSSOUnseen(t *testing.T) {
	n := startWithSSO(t)
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Add: true, SSOOnly: true})
	principal := wire.AddPrincipal{Name: "engineers", Roles: []string{"auditor"}, JWTs: []string{"corp groups=eng"}, Replace: true}
	_ = refused(t, n.ask("admin", "POST", wire.PathPrincipals, principal), wire.Invalid)
	principal.SSOOnly = true
	n.change(wire.PathPrincipals, principal)
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Take: true, SSOOnly: true})

	provider := n.sso("corp")
	provider.Replace = true
	n.change(wire.PathIDPs, provider)
	provider.SSO = false
	_ = refused(t, n.ask("admin", "POST", wire.PathIDPs, provider), wire.Invalid)
}

func TestSSOOnlyEndsRenewalWithKeyAlone(t *testing.T) {
	n, key := startWithSSO(t), newKey(t)
	n.addIssuer()
	n.setSecret("shared", get[wire.CreatedToken](t, n.ask("admin", "POST", wire.PathTokens, wire.CreateToken{Principal: "engineers"})).Secret)
	old := get[wire.IssuedCertificate](t, n.issue("shared", key))
	_ = refused(t, n.issue("carol", key), wire.Code(state.KeyReused))

	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Add: true, SSOOnly: true})
	_ = refused(t, n.ask("shared", "GET", wire.PathWhoAmI, nil), wire.Unauthenticated)
	_ = refused(t, n.renew("", old, key), wire.Denied)
	next := get[wire.IssuedCertificate](t, n.renew("carol", old, key))
	_ = refused(t, n.renew("erin", next, key), wire.Denied)
	get[wire.IssuedCertificate](t, n.renew("carol", next, key))

	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Add: true, Roles: []string{"auditor"}})
	if !get[wire.Principal](t, n.ask("admin", "GET", wire.Path(wire.PathPrincipal, "engineers"), nil)).SSOOnly {
		t.Error("granting a role cleared sso_only")
	}
}

func TestPersonsCertificateIsAlwaysStored(t *testing.T) {
	n := startWithSSO(t)
	n.addIssuer()
	path := wire.Path(wire.PathProfile, "server")
	terms := get[wire.Profile](t, n.ask("admin", "GET", path, nil)).Terms
	terms.Store, terms.DefaultValidity, terms.MaxValidity = new(false), lifecycle.Hour, lifecycle.Hour
	n.change(path, wire.SetProfile{Terms: terms})
	if cert := get[wire.IssuedCertificate](t, n.issue("carol", newKey(t))); cert.Unstored {
		t.Error("the certificate is not stored")
	}
}

func TestSSHCertificateBelongsToPerson(t *testing.T) {
	n := startWithSSO(t)
	n.create(wire.CreateKey{Name: "ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	n.allowNames(lifecycle.ProfileSSHHost)
	key, err := ssh.NewSignerFromKey(newKey(t))
	if err != nil {
		t.Fatal(err)
	}
	sign := func(as string) reply {
		return n.ask(as, "POST", wire.Path(wire.PathSSH, "ssh"), wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(key.PublicKey())), Hosts: []string{"web.test"}})
	}
	carols := get[wire.SSHCertificate](t, sign("carol"))
	cert, err := userinput.SSHCertificate("response", []byte(carols.Certificate))
	if want := "engineers:carol@example.test/" + carols.Serial; err != nil || cert.KeyId != want {
		t.Fatalf("got %+v, %v; want the key ID %s", cert, err, want)
	}

	// Anyone can have any public key certified, so erin's report must not reach carol's certificates.
	get[wire.Operation](t, n.revoke("erin", "ssh", get[wire.SSHCertificate](t, sign("erin")).Serial, lifecycle.KeyCompromise))
	_ = refused(t, sign("erin"), wire.Code(state.KeyCompromised))

	renew := func(as string) reply {
		id, now := newID(), n.clock.At()
		proof, err := key.Sign(rand.Reader, issuing.SSHRenewalStatement(cert.Marshal(), id, now))
		if err != nil {
			t.Fatal(err)
		}
		return n.ask(as, "POST", wire.Path(wire.PathRenewSSH, carols.Serial), wire.RenewSSH{At: wire.Time(now), Proof: ssh.Marshal(proof)}, wire.HeaderRequestID, id)
	}
	_ = refused(t, renew(""), wire.Denied)
	_ = refused(t, renew("erin"), wire.Denied)
	get[wire.SSHCertificate](t, renew("carol"))
	if got := n.certificates("state=good&person=carol@example.test"); len(got) != 2 {
		t.Errorf("carol has %d valid certificates, want 2", len(got))
	}
}

func TestTokensOfPerson(t *testing.T) {
	n := startWithSSO(t)
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "dana", Roles: []string{"admin"}, JWTs: []string{"corp sub=dana"}})
	n.logIn("dana", "corp", "dana")
	create := func(principal, label string) reply {
		return n.ask("dana", "POST", wire.PathTokens, wire.CreateToken{Principal: principal, Label: label})
	}
	_ = refused(t, create("dana", ""), wire.Denied)
	_ = refused(t, create("dana", authority.SessionLabel), wire.Invalid)
	n.setSecret("bot", get[wire.CreatedToken](t, create("signer", "")).Secret)
	if who := get[wire.WhoAmI](t, n.ask("bot", "GET", wire.PathWhoAmI, nil)); who.Person != "" {
		t.Errorf("another principal's token acts as %s", who.Person)
	}

	session := get[wire.Login](t, n.ask("carol", "POST", wire.PathSession, struct{}{}))
	n.setSecret("session", session.Token)
	if who := get[wire.WhoAmI](t, n.ask("session", "GET", wire.PathWhoAmI, nil)); who.PersonID != carolID {
		t.Errorf("the session has the person %q", who.PersonID)
	}
	_ = refused(t, n.ask("erin", "POST", wire.Path(wire.PathRevokeToken, session.TokenID), struct{}{}), wire.Denied)
	for _, tc := range []struct {
		as, query string
		want      int
	}{{"carol", "", 1}, {"erin", "", 0}, {"admin", "?person=dana@example.test", 1}, {"admin", "?person=erin@example.test", 0}} {
		if got := get[wire.List[wire.Token]](t, n.ask(tc.as, "GET", wire.PathTokens+tc.query, nil)).Items; len(got) != tc.want {
			t.Errorf("%s lists %+v for %q, want %d tokens", tc.as, got, tc.query, tc.want)
		}
	}

	leaver := wire.RevokeSources{Sources: []lifecycle.Source{"person:dana@example.test"}}
	_ = refused(t, n.ask("erin", "POST", wire.PathRevokeSources, leaver), wire.Denied)
	n.change(wire.PathRevokeSources, leaver)
	_ = refused(t, n.ask("bot", "GET", wire.PathWhoAmI, nil), wire.Unauthenticated)
	get[wire.WhoAmI](t, n.ask("session", "GET", wire.PathWhoAmI, nil))
}

func TestRevokingPersonEndsIDTokens(t *testing.T) {
	n := startWithSSO(t)
	whoami := func(as string) reply { return n.ask(as, "GET", wire.PathWhoAmI, nil) }
	get[wire.WhoAmI](t, whoami("carol")) // fills the verifier's cache
	if op := n.change(wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{carolID.Source()}}); op.Fenced == nil {
		t.Error("the revocation opened no fence")
	}
	_ = refused(t, whoami("carol"), wire.Unauthenticated)
	_ = refused(t, n.ask("carol", "POST", wire.PathSession, struct{}{}), wire.Unauthenticated)
	get[wire.WhoAmI](t, whoami("erin"))

	n.clock.Advance(time.Minute + 2*time.Second)
	n.logIn("carol", "corp", "carol", "eng")
	get[wire.Login](t, n.ask("carol", "POST", wire.PathSession, struct{}{}))
}

func TestRevokingPersonEndsIDTokenFromFastClock(t *testing.T) {
	n := startWithSSO(t)
	ahead := n.clock.Now().Unix() + 59
	n.setSecret("carol", n.provider.Token("corp-client", "sub", "carol", "email", carolID.Name(), "groups", "eng", "iat", ahead, "exp", ahead+3600))
	get[wire.WhoAmI](t, n.ask("carol", "GET", wire.PathWhoAmI, nil))
	n.change(wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{carolID.Source()}})
	_ = refused(t, n.ask("carol", "GET", wire.PathWhoAmI, nil), wire.Unauthenticated)
}

// A faulty leader can store any secret under the label of a session.
func TestAPITokenCannotPassAsSession(t *testing.T) {
	n := startWithSSO(t)
	n.setSecret("forged", "chy_forged_secret")
	cmd := n.ledger.Command(&command.AddToken{ID: "token-forged", Principal: "engineers", Label: lifecycle.SessionLabel, Hash: tokenHash(secrets["forged"]), ExpiresAt: n.clock.At().Add(lifecycle.Hour)})
	cmd.Header.Actor, cmd.Header.Person = "engineers", carolID
	if o, err := n.ledger.Propose(t.Context(), cmd); err != nil || !o.OK() {
		t.Fatal(o, err)
	}
	_ = refused(t, n.ask("forged", "GET", wire.PathWhoAmI, nil), wire.Unauthenticated)
}

func TestConsoleSelectsPrincipalWithDot(t *testing.T) {
	n := startWithSSO(t)
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "carol.smith", Roles: []string{"auditor"}, JWTs: []string{"corp sub=carol"}})
	login, err := n.api.OpenSession(httptest.NewRequestWithContext(t.Context(), "POST", wire.PathConsoleSSO, nil), secrets["carol"], "carol.smith")
	if err != nil || login.Principal != "carol.smith" {
		t.Errorf("got the principal %q, %v; want carol.smith", login.Principal, err)
	}
}
