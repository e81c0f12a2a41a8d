//go:build linux

package daemon

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// tenant is a principal with its credentials and, if it owns keys, one object of every kind.
type tenant struct {
	name                                          string
	token, session, consumerToken, enrolmentToken string
	clientCert                                    *tls.Certificate
	sshKey                                        ssh.Signer
	leafKey                                       *ecdsa.PrivateKey
	leaf                                          *x509.Certificate
	acme                                          tenantACME
	vars                                          map[string]string // for $name in the tables; $t is the tenant's name
}

func newTenant(t *testing.T, name string) *tenant {
	return &tenant{name: name, clientCert: selfSignedTLS(t), sshKey: newSSHKey(t), leafKey: pkitest.Key(t), vars: map[string]string{"t": name}}
}

// expand replaces variables. $csr and $sshKey are JSON strings for a new key pair, and $payload is
// one for the claims of a current JWT with the tenant's iss.
func (o *tenant) expand(t *testing.T, text string) string {
	return os.Expand(text, func(name string) string {
		switch name {
		case "csr":
			return strconv.Quote(pemText("CERTIFICATE REQUEST", csrOf(t, pkitest.Key(t))))
		case "sshKey":
			return strconv.Quote(authorizedKey(newSSHKey(t)))
		case "payload":
			now := time.Now().Unix()
			claims := fmt.Appendf(nil, `{"iss":"https://127.0.0.1/%s","iat":%d,"exp":%d}`, o.name, now, now+300)
			return strconv.Quote(base64.RawURLEncoding.EncodeToString(claims))
		}
		if o.vars[name] == "" {
			t.Fatalf("tenant %s has no variable $%s", o.name, name)
		}
		return o.vars[name]
	})
}

type tenantFixture struct {
	*authzCluster
	idp          *idptest.Provider
	tenants      map[callerSet]*tenant
	revokedToken string
}

func newTenantFixture(t *testing.T) *tenantFixture {
	alice, bob, former, revoked := newTenant(t, "alice"), newTenant(t, "bob"), newTenant(t, "former"), newTenant(t, "revoked")
	f := &tenantFixture{authzCluster: newAuthzCluster(t), idp: idptest.New(t), tenants: map[callerSet]*tenant{
		asAnonymous: newTenant(t, "stranger"),
		asOwner:     alice, asSession: alice, asRevokedToken: alice,
		asOtherTenant: bob, asOtherSession: bob,
		asRoleRemoved: former, asRoleRemovedOnOther: former,
		asRevoked: revoked, asRevokedOnOther: revoked,
	}}
	f.extendSigningDeadlines(t)
	n2 := f.join(t, "n2")
	must(f.n1.service.Peer(n2.id(), "").ReportSeal(t.Context(), sealOf(n2.id())))(t)
	f.setup(t, "/v1/idps", toJSON(t, wire.AddIDP{Name: "ci", Issuer: f.idp.URL, Audience: "chancery", JWKS: string(f.idp.Keys())}))
	f.setup(t, "/v1/idps", toJSON(t, wire.AddIDP{Name: "corp", Issuer: f.idp.URL, Audience: ssoClientID, JWKS: string(f.idp.Keys()), SSO: true}))
	f.setup(t, "/v1/principals", `{"name":"staff","roles":["signer:staff-*"],"jwts":["corp groups=staff"],"sso_only":true}`)
	for c := range globalRoles.each {
		f.tenants[c] = newTenant(t, "global-"+callerNames[c])
		f.addPrincipal(t, f.tenants[c], callerNames[c]+":*")
	}
	// These profiles allow all names to all callers, which leaves the decision to their roles.
	for name, rule := range map[string]lifecycle.NameRule{
		"server":                 {Requester: "*", DNS: []string{"**"}},
		lifecycle.ProfileSSHHost: {Requester: "*", DNS: []string{"**"}},
	} {
		terms := pki.Builtin(name).Terms
		terms.Names = []lifecycle.NameRule{rule}
		f.setup(t, "/v1/profiles/"+name, toJSON(t, wire.SetProfile{Terms: terms}))
	}
	production := pki.Builtin("server").Terms
	production.Names = []lifecycle.NameRule{{Requester: "*-prod", DNS: []string{"prod.test"}}, {Requester: "alice-release-*", DNS: []string{"prod.test"}}, {Requester: "bob-release-*", DNS: []string{"prod.test"}}}
	f.setup(t, "/v1/profiles/production", toJSON(t, wire.SetProfile{Terms: production}))
	f.createIssuer(t, "shared-ca", `"kind":"root","node":"n1","terms":{"acme":["server"]}`)
	f.awaitCA(t, "shared-ca", f.n1)
	owners := []*tenant{alice, bob, former, revoked}
	for _, step := range []func(*testing.T, *tenant){f.addKeys, f.addKeyStates, f.addCertificates, f.addConsumer, f.addACMEAccount, f.addServiceAccounts} {
		for _, o := range owners {
			step(t, o)
		}
	}
	f.setup(t, "/v1/principals", `{"name":"unbound","roles":["signer:shared-ca"]}`)
	f.setup(t, "/v1/issuers/shared-ca/terms", challengeTerms("unbound"))

	token := f.createToken(t, "alice")
	f.revokedToken = token.Secret
	f.setup(t, "/v1/tokens/"+token.ID+"/revoke", `{}`)
	f.setup(t, "/v1/principals", toJSON(t, wire.AddPrincipal{Name: "former", Take: true, Roles: former.roles()}))
	r, _ := f.roundTrip(t, credential{cert: &f.adminCert}, http.MethodPut, f.apiURL("/v1/consumers/former-app"),
		`{"owner":"me@example.test","keys":["former-jwt"]}`, "If-Match", wire.ETag(f.view().Consumer("former-app").Rev))
	fromJSON[wire.Operation](t, r)
	f.setup(t, "/v1/principals/revoked/revoke", `{}`)
	f.setup(t, "/v1/consumers/revoked-app/retire", `{"comment":"test"}`)
	return f
}

// target returns the tenant whose objects a caller's requests refer to.
func (f *tenantFixture) target(c callerSet) *tenant {
	if c == asRoleRemoved || c == asRevoked {
		return f.tenants[c]
	}
	return f.tenants[asOwner]
}

func (f *tenantFixture) credential(c callerSet) credential {
	switch c {
	case asRevokedToken:
		return credential{token: f.revokedToken}
	case asSession, asOtherSession:
		return credential{token: f.tenants[c].session}
	}
	return credential{token: f.tenants[c].token}
}

func (o *tenant) roles() (roles []string) {
	for c := range globalRoles.each {
		roles = append(roles, callerNames[c]+":"+o.name+"-*")
	}
	return append(roles, "signer:shared-ca")
}

func (f *tenantFixture) createToken(t *testing.T, principal string) wire.CreatedToken {
	return fromJSON[wire.CreatedToken](t, f.setup(t, "/v1/tokens", toJSON(t, wire.CreateToken{Principal: principal})))
}

func (f *tenantFixture) addPrincipal(t *testing.T, o *tenant, roles ...string) {
	f.setup(t, "/v1/principals", toJSON(t, wire.AddPrincipal{Name: o.name, Roles: roles, SSHKeys: []string{authorizedKey(o.sshKey)},
		Certs: []string{identity.SPKIHashOf(o.clientCert.Leaf)}, JWTs: []string{"ci sub=" + o.name, "corp groups=" + o.name}}))
	token := f.createToken(t, o.name)
	o.token, o.vars["token"] = token.Secret, token.ID
	o.vars["tokenHash"] = fmt.Sprintf("%x", sha256.Sum256([]byte(token.Secret)))
	o.vars["sshKeyHash"] = fmt.Sprintf("%x", sha256.Sum256(o.sshKey.PublicKey().Marshal()))
	o.session = fromJSON[wire.Login](t, f.postAs(t, o, "/v1/auth/session", `{}`)).Token
}

// postAs sends a request with the token and the variables of a tenant.
func (f *tenantFixture) postAs(t *testing.T, o *tenant, path, body string) response {
	return f.post(t, credential{token: o.token}, o.expand(t, path), o.expand(t, body))
}

func (f *tenantFixture) addKeys(t *testing.T, o *tenant) {
	f.addPrincipal(t, o, o.roles()...)
	for _, suffix := range []string{"-key", "-rotating", "-suspended", "-revoked"} {
		f.createKey(t, o.name+suffix, `"purpose":"artifact","policy":{"lead":"1d"}`)
	}
	f.createKey(t, o.name+"-jwt", o.expand(t, `"purpose":"token","policy":{"publish":true,"issuer":"https://127.0.0.1/$t"}`))
	escrow := must(x509.MarshalPKIXPublicKey(must(rsa.GenerateKey(rand.Reader, 2048))(t).Public()))(t)
	f.createKey(t, o.name+"-shared", `"purpose":"artifact","sharing":`+toJSON(t, wire.Sharing{EscrowKey: escrow}))
	o.vars["publicKey"] = toJSON(t, spkiOf(t, pkitest.Key(t)))
	f.createKey(t, o.name+"-ssh", `"purpose":"ssh"`)
	f.createIssuer(t, o.name+"-ca", `"kind":"root","node":"n1","terms":{"acme":["server"]}`)
	f.createIssuer(t, o.name+"-sub", o.expand(t, `"kind":"issuing","parent":"shared-ca","terms":{"names":{"permitted_dns":["$t.test"]}}`))
	f.createIssuer(t, o.name+"-root2", `"kind":"root","node":"n1","terms":{"path_len":2}`)
	f.createIssuer(t, o.name+"-external", `"kind":"external"`)
}

// addKeyStates puts the keys in the states that their names describe, and opens a proposal.
func (f *tenantFixture) addKeyStates(t *testing.T, o *tenant) {
	f.awaitActive(t, strings.Fields(o.expand(t, "$t-key $t-rotating $t-revoked $t-suspended $t-jwt $t-shared $t-ssh"))...)
	o.vars["kid"] = f.view().Instance(lifecycle.KeyID(o.name+"-key"), 1, f.n1.id()).KID
	o.vars["caKID"] = f.awaitCA(t, o.name+"-ca", f.n1).KID
	f.createKey(t, o.name+"-tsa", o.expand(t, `"purpose":"timestamp","issuer":"$t-ca"`))
	change := func(path, body string) wire.Operation { return fromJSON[wire.Operation](t, f.postAs(t, o, path, body)) }
	o.vars["operation"] = change("/v1/keys/$t-rotating/rotate?wait=published&within=60s", `{}`).RequestID
	change("/v1/keys/$t-revoked/revoke", `{"reason":"keyCompromise"}`)
	change("/v1/keys/$t-suspended/rotation/pause", `{"reason":"test"}`)
	change("/v1/keys/$t-suspended/suspend", `{"comment":"test"}`)
	defer f.requireApprovals(t)()
	o.vars["proposal"] = change("/v1/keys/$t-suspended/resume", `{"comment":"test"}`).Proposal
}

// requireApprovals puts key.resume under an approval rule until undo is called.
func (f *tenantFixture) requireApprovals(t *testing.T) (undo func()) {
	f.changeSettings(t, func(s *lifecycle.Settings) {
		s.BreakGlass = []string{"admin"}
		for _, verb := range []lifecycle.ApprovalVerb{"key.resume", "cluster.write", "principal.write"} {
			s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"global-approver"}})
		}
	})
	return func() { f.changeSettings(t, func(s *lifecycle.Settings) { s.Approvals = nil }) }
}

func (f *tenantFixture) addCertificates(t *testing.T, o *tenant) {
	f.awaitActive(t, o.name+"-tsa")
	issue := func(key crypto.Signer) wire.IssuedCertificate {
		body := wire.IssueCertificate{Profile: "server", CSR: pemText("CERTIFICATE REQUEST", csrOf(t, key, o.name+".test"))}
		return fromJSON[wire.IssuedCertificate](t, f.postAs(t, o, "/v1/issuers/$t-ca/certificates", toJSON(t, body)))
	}
	leaf, held := issue(o.leafKey), issue(pkitest.Key(t))
	o.leaf, o.vars["serial"], o.vars["heldSerial"] = parseLeaf(t, leaf.PEM), leaf.Serial, held.Serial
	fromJSON[wire.Operation](t, f.postAs(t, o, "/v1/certificates/$heldSerial/revoke", `{"reason":"certificateHold"}`))
	o.vars["sshSerial"] = fromJSON[wire.SSHCertificate](t, f.postAs(t, o, "/v1/keys/$t-ssh/ssh", `{"public_key":$sshKey,"hosts":["$t.test"]}`)).Serial

	o.vars["leafPEM"], o.vars["heldPEM"] = strconv.Quote(leaf.PEM), strconv.Quote(held.PEM)
	o.vars["issuerHash"] = fmt.Sprintf("%x", sha256.Sum256(o.leaf.RawIssuer))
	f.awaitCA(t, o.name+"-root2", f.n1)

	// A CA certificate that the external issuer could import.
	block, _ := pem.Decode([]byte(fromJSON[wire.CACertRequest](t, f.postAs(t, o, "/v1/issuers/$t-external/csr", `{}`)).PEM))
	csr, root := must(x509.ParseCertificateRequest(block.Bytes))(t), pkitest.Root(t, "offline root")
	ca := pkitest.Template(csr.Subject.CommonName, 24*time.Hour)
	ca.IsCA, ca.BasicConstraintsValid, ca.MaxPathLenZero, ca.KeyUsage = true, true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign|x509.KeyUsageDigitalSignature
	o.vars["existingCA"] = toJSON(t, wire.Sharing{PublicKey: root.Cert.RawSubjectPublicKeyInfo, Chain: [][]byte{root.Cert.Raw}})
	o.vars["caPEM"] = strconv.Quote(pemText("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, ca, root.Cert, csr.PublicKey, root.Key))(t)))
}

// addConsumer registers $t-app, enrols it, and creates a second enrolment token for it.
func (f *tenantFixture) addConsumer(t *testing.T, o *tenant) {
	const fields = `"name":"$t-app","owner":"me@example.test","keys":["$t-key"]`
	secret := fromJSON[wire.ConsumerRegistration](t, f.postAs(t, o, "/v1/consumers", "{"+fields+"}")).EnrolmentToken
	o.consumerToken = fromJSON[wire.Enrolled](t, f.postAs(t, o, "/v1/consumers/$t-app/enrol", toJSON(t, wire.Enrol{EnrolmentToken: secret}))).Token
	r, _ := f.roundTrip(t, credential{token: o.token}, http.MethodPut, f.apiURL("/v1/consumers/"+o.name+"-app"),
		o.expand(t, "{"+fields+`,"enrol":true}`), "If-Match", wire.ETag(f.view().Consumer(o.name+"-app").Rev))
	o.enrolmentToken = fromJSON[wire.ConsumerRegistration](t, r).EnrolmentToken
	o.vars["digest"] = must(f.n1.sets.Set(f.view(), lifecycle.KeyID(o.name+"-key")))(t).Digest
}

// addServiceAccounts has the tenant add $t-bot and $t-wide, to which an admin then grants more than
// the tenant has. The admin also adds $t-central.
func (f *tenantFixture) addServiceAccounts(t *testing.T, o *tenant) {
	for _, name := range []string{"$t-bot", "$t-wide"} {
		fromJSON[wire.Operation](t, f.postAs(t, o, "/v1/principals", `{"name":"`+name+`","roles":["signer:$t-key"]}`))
	}
	fromJSON[wire.Operation](t, f.postAs(t, o, "/v1/principals", `{"name":"$t-reserved","roles":["signer:$t-key","signer:$t-jwt"]}`))
	reserved := pki.Builtin("server").Terms
	reserved.Names = []lifecycle.NameRule{{Requester: o.name + "-reserved", DNS: []string{"prod.test"}}}
	f.setup(t, o.expand(t, "/v1/profiles/$t-reserved"), toJSON(t, wire.SetProfile{Terms: reserved}))
	o.vars["botToken"] = fromJSON[wire.CreatedToken](t, f.postAs(t, o, "/v1/tokens", `{"principal":"$t-bot"}`)).ID
	f.setup(t, "/v1/principals", o.expand(t, `{"name":"$t-wide","add":true,"roles":["signer:*"]}`))
	f.setup(t, "/v1/principals", o.expand(t, `{"name":"$t-central","roles":["signer:$t-key"]}`))
}

func newSSHKey(t *testing.T) ssh.Signer { return must(ssh.NewSignerFromKey(pkitest.Key(t)))(t) }

func authorizedKey(key ssh.Signer) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key.PublicKey())))
}

// signSSHSIG signs text like ssh-keygen -Y sign.
func signSSHSIG(t *testing.T, key ssh.Signer, namespace, text string) string {
	sum := sha512.Sum512([]byte(text))
	scope := ssh.Marshal(struct{ Namespace, Reserved, Hash string }{namespace, "", "sha512"})
	sig := must(key.Sign(rand.Reader, slices.Concat([]byte("SSHSIG"), scope, lengthPrefixed(sum[:]))))(t)
	return pemText("SSH SIGNATURE", slices.Concat([]byte("SSHSIG"), be32(1), lengthPrefixed(key.PublicKey().Marshal()), scope, lengthPrefixed(ssh.Marshal(sig))))
}

func be32(n uint32) []byte           { return binary.BigEndian.AppendUint32(nil, n) }
func be64(n uint64) []byte           { return binary.BigEndian.AppendUint64(nil, n) }
func lengthPrefixed(b []byte) []byte { return append(be32(uint32(len(b))), b...) }
