//go:build linux

package daemon

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// effectRows cover API requests whose status code does not tell how far they reached.
func (f *tenantFixture) effectRows() []matrixRow {
	const signers = asOwner | asOtherTenant | asSigner
	return []matrixRow{
		{"cert.issue: client certificate names its holder", asOwner, expect{allowed: asOwner}, f.issueForUser},
		{"cert.revoke-one: own certificate as a signer", asSigner, expect{allowed: asSigner}, f.revokeOwnCertificate},
		{"cert.revoke-one: compromise of the owner's SSH key", signers, expect{allowed: asOwner, noEffect: asOtherTenant | asSigner}, f.reportHostKey},
		{"cert.revoke-one: expired SSH certificate reaches the KRL", asOwner, expect{allowed: asOwner}, f.revokeExpiredSSH},
		{"principal.revoke: reports live certificates", asAdmin, expect{allowed: asAdmin}, f.revokeCertificateHolder},
		{"principal.add: GitHub rule with a repository", asAdmin, expect{allowed: asAdmin}, f.addGitHubRule("repository_id=1 environment=production")},
		{"principal.add: GitHub pattern within one owner", asAdmin, expect{allowed: asAdmin}, f.addGitHubRule("repository=acme/* ref=refs/tags/v*")},
		{"principal.add: GitHub pattern for several owners", asAdmin, expect{"invalid": asAdmin}, f.addGitHubRule("repository=acme*")},
		{"principal.add: GitHub subject pattern for every owner", asAdmin, expect{"invalid": asAdmin}, f.addGitHubRule("sub=repo:*:ref:refs/heads/main")},
		{"key.sign: list claim", asOwner, expect{allowed: asOwner}, f.signWithRule("roles=Signer", "roles", []string{"Reader", "Signer"})},
		{"key.sign: token of 30 KiB", asOwner, expect{allowed: asOwner}, f.signWithRule("roles=Signer", "roles", []string{strings.Repeat("x", 22<<10), "Signer"})},
		{"key.sign: list claim without the value", asOwner, expect{"unauthenticated": asOwner}, f.signWithRule("roles=Signer", "roles", []string{"Signers"})},
		{"key.sign: list claim and an exact rule", asOwner, expect{"unauthenticated": asOwner}, f.signWithRule("exact roles=Signer", "roles", []string{"Signer"})},
		{"key.sign: claim outside the pattern", asOwner, expect{"unauthenticated": asOwner}, f.signWithRule("ref=refs/tags/v*", "ref", "refs/heads/refs/tags/v1")},
		{"key.sign: nested claim under another parent", asOwner, expect{"unauthenticated": asOwner}, f.signWithRule("pod.name=web", "node", map[string]any{"name": "web"})},
		{"principal.add: GitHub rule for every repository", asAdmin, expect{"invalid": asAdmin}, f.addGitHubRule("environment=production")},
		{"key.sign: identity provider withdrew all keys", asOwner, expect{unauthenticated: asOwner}, f.signAfterKeysWithdrawn},
		{"key.show: session of a revoked token", asSession, expect{unauthenticated: asSession}, f.sessionOfRevokedToken},
		{"key.show: session of a removed client certificate", asSession, expect{unauthenticated: asSession}, f.sessionOfRemovedCertificate},
		{"key.show: session of a removed identity provider", asSession, expect{unauthenticated: asSession}, f.sessionOfRemovedProvider},
		{"event.list: token revoked during a long poll", asAuditor | asSession, expect{hidden: asAuditor | asSession}, f.revokeDuringPoll},
	}
}

// issueForUser is allowed if the common name is the requested name and not the requester's.
func (f *tenantFixture) issueForUser(t *testing.T, c callerSet) response {
	r := f.postAs(t, f.tenants[c], "/v1/issuers/$t-ca/certificates", `{"profile":"client","csr":$csr,"emails":["user@example.test"]}`)
	return response{allowed, parseLeaf(t, fromJSON[wire.IssuedCertificate](t, r).PEM).Subject.CommonName}.showing("user@example.test")
}

func (f *tenantFixture) certifyHostKey(t *testing.T, o *tenant, ca string, key ssh.Signer, ttl lifecycle.Milliseconds) response {
	return f.postAs(t, o, "/v1/keys/"+ca+"/ssh", toJSON(t, wire.SignSSH{PublicKey: authorizedKey(key), Hosts: []string{o.name + ".test"}, TTL: ttl}))
}

func (f *tenantFixture) reportCompromise(t *testing.T, o *tenant, issued response) response {
	return f.postAs(t, o, "/v1/certificates/"+fromJSON[wire.SSHCertificate](t, issued).Serial+"/revoke", `{"reason":"keyCompromise"}`)
}

// onKRL reports whether the owner's KRL lists a public key or its hash.
func (f *tenantFixture) onKRL(t *testing.T, key ssh.Signer) bool {
	krl, blob := must(f.n1.sets.RevocationList(f.view(), "alice-ssh"))(t), key.PublicKey().Marshal()
	return bytes.Contains(krl, blob) || bytes.Contains(krl, sha256Of(blob))
}

func (f *tenantFixture) revokeOwnCertificate(t *testing.T, c callerSet) response {
	return f.reportCompromise(t, f.tenants[c], f.certifyHostKey(t, f.tenants[c], "alice-ssh", newSSHKey(t), 0))
}

// reportHostKey has the caller get its own certificate for the owner's public host key and
// revoke it as compromised. It is allowed if that affects the owner.
func (f *tenantFixture) reportHostKey(t *testing.T, c callerSet) response {
	owner, key, ca := f.tenants[asOwner], newSSHKey(t), "alice-ssh"
	if c == asOtherTenant {
		ca = "bob-ssh"
	}
	serial := fromJSON[wire.SSHCertificate](t, f.certifyHostKey(t, owner, "alice-ssh", key, 0)).Serial
	fromJSON[wire.Operation](t, f.reportCompromise(t, f.tenants[c], f.certifyHostKey(t, f.tenants[c], ca, key, 0)))
	status := fromJSON[wire.Certificate](t, f.callAPI(t, f.credential(asOwner), owner, apiRow{name: "cert.show", object: serial})).Status
	next, listed := f.certifyHostKey(t, owner, "alice-ssh", key, 0).outcome, f.onKRL(t, key)
	if status == wire.Good && next == allowed && !listed {
		return response{outcome: noEffect}
	}
	return response{allowed, fmt.Sprintf("owner's certificate: %s, its next request: %s, key on the KRL: %t", status, next, listed)}
}

func (f *tenantFixture) revokeExpiredSSH(t *testing.T, c callerSet) response {
	key := newSSHKey(t)
	issued := f.certifyHostKey(t, f.tenants[c], "alice-ssh", key, 20*lifecycle.Second)
	// The state's clock is the latest time in any entry, so one entry expires the certificate.
	expiry := fromJSON[wire.SSHCertificate](t, issued).NotAfter.Instant()
	entry := &command.Command{Header: command.Header{At: expiry + 1, Actor: "admin", Node: f.n1.id()},
		Body: &command.ConfirmPurpose{Key: "alice-ssh", Reason: "test", ConfirmBy: expiry.Add(lifecycle.Day)}}
	noError(t, must(f.n1.node.Propose(t.Context(), entry))(t).Err())
	if f.view().Clock() <= expiry {
		t.Fatal("the certificate has not expired")
	}
	r := f.reportCompromise(t, f.tenants[c], issued)
	if r.outcome == allowed && !f.onKRL(t, key) {
		r.outcome = noEffect
	}
	return r
}

func (f *tenantFixture) revokeCertificateHolder(t *testing.T, c callerSet) response {
	holder := newTenant(t, f.uniqueName())
	f.addPrincipal(t, holder, "signer:alice-ssh")
	fromJSON[wire.SSHCertificate](t, f.certifyHostKey(t, holder, "alice-ssh", newSSHKey(t), 0))
	return f.post(t, f.credential(c), "/v1/principals/"+holder.name+"/revoke", `{}`).showing("chancery cert revoke")
}

func (f *tenantFixture) addGitHubRule(claims string) sendFunc {
	return func(t *testing.T, c callerSet) response {
		if f.view().IDP("github") == nil {
			// With a static key set the issuer is only a name, which the node never contacts.
			f.setup(t, "/v1/idps", toJSON(t, wire.AddIDP{Name: "github", Issuer: "https://token.actions.githubusercontent.com", Audience: "chancery", JWKS: string(f.idp.Keys())}))
		}
		return f.post(t, f.credential(c), "/v1/principals", toJSON(t, wire.AddPrincipal{Name: f.uniqueName(), Roles: []string{"signer:alice-key"}, JWTs: []string{"github " + claims}}))
	}
}

// signWithRule gives the caller a login rule and signs with a token that has one claim.
func (f *tenantFixture) signWithRule(rule, claim string, value any) sendFunc {
	return func(t *testing.T, c callerSet) response {
		provider, name, _ := f.addProvider(t, c)
		defer f.setup(t, "/v1/idps/"+name+"/remove", `{}`)
		f.setup(t, "/v1/principals", toJSON(t, wire.AddPrincipal{Name: f.tenants[c].name, Add: true, JWTs: []string{name + " " + rule}}))
		return f.post(t, credential{token: provider.Token("chancery", claim, value)}, "/v1/keys/alice-key/sign", signBody)
	}
}

func (f *tenantFixture) signAfterKeysWithdrawn(t *testing.T, c callerSet) response {
	provider, name, job := f.addProvider(t, c)
	fromJSON[wire.Signature](t, f.post(t, job, "/v1/keys/alice-key/sign", signBody))

	provider.Hide(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"keys":[]}`) // a failed write fails the refresh
	}))
	// A new service has no earlier fetch that would rate limit this one.
	service := authority.New(authority.Config{Ledger: f.n1.node, Audit: f.n1.journal, Clock: time.Now, Logger: f.n1.log})
	if _, err := service.Peer(f.n1.id(), "").RefreshIDP(t.Context(), name); err != nil {
		t.Errorf("refresh the keys: %v", err)
	}
	r := f.post(t, job, "/v1/keys/alice-key/sign", signBody)
	f.setup(t, "/v1/idps/"+name+"/remove", `{}`)
	return r
}

// addProvider adds an identity provider and returns one of its tokens for the caller.
func (f *tenantFixture) addProvider(t *testing.T, c callerSet) (*idptest.Provider, string, credential) {
	provider, name := idptest.New(t), f.uniqueName()
	f.setup(t, "/v1/idps", toJSON(t, wire.AddIDP{Name: name, Issuer: provider.URL, Audience: "chancery", CA: provider.CA, JWKSURL: provider.URL + "/keys"}))
	f.setup(t, "/v1/principals", toJSON(t, wire.AddPrincipal{Name: f.tenants[c].name, Add: true, JWTs: []string{name + " sub=job"}}))
	return provider, name, credential{token: provider.Token("chancery", "sub", "job")}
}

// useSessionAfter opens a console session and uses it after an admin has sent a request.
func (f *tenantFixture) useSessionAfter(t *testing.T, parent credential, path, body string) response {
	session := credential{cookie: fromJSON[wire.Login](t, f.post(t, parent, "/v1/auth/session", `{}`)).Token}
	show := apiRow{name: "key.show", object: "$t-key"}
	fromJSON[wire.Key](t, f.callAPI(t, session, f.tenants[asOwner], show))
	f.setup(t, path, body)
	return f.callAPI(t, session, f.tenants[asOwner], show)
}

func (f *tenantFixture) sessionOfRevokedToken(t *testing.T, c callerSet) response {
	parent := f.createToken(t, f.tenants[c].name)
	return f.useSessionAfter(t, credential{token: parent.Secret}, "/v1/tokens/"+parent.ID+"/revoke", `{}`)
}

func (f *tenantFixture) sessionOfRemovedCertificate(t *testing.T, _ callerSet) response {
	o := newTenant(t, f.uniqueName())
	f.addPrincipal(t, o, "auditor:*")
	return f.useSessionAfter(t, credential{cert: o.clientCert}, "/v1/principals",
		toJSON(t, wire.AddPrincipal{Name: o.name, Take: true, Certs: []string{identity.SPKIHashOf(o.clientCert.Leaf)}}))
}

func (f *tenantFixture) sessionOfRemovedProvider(t *testing.T, c callerSet) response {
	_, name, job := f.addProvider(t, c)
	return f.useSessionAfter(t, job, "/v1/idps/"+name+"/remove", `{}`)
}

// waitingContext calls waiting when a handler is about to block on the request.
type waitingContext struct {
	context.Context
	waiting func()
}

func (c waitingContext) Done() <-chan struct{} {
	c.waiting()
	return c.Context.Done()
}

// revokeDuringPoll is allowed if a held request receives the event of its own revocation.
func (f *tenantFixture) revokeDuringPoll(t *testing.T, c callerSet) response {
	parent := f.createToken(t, "global-auditor")
	secret := parent.Secret
	if c == asSession {
		secret = fromJSON[wire.Login](t, f.post(t, credential{token: secret}, "/v1/auth/session", `{}`)).Token
	}
	ctx := waitingContext{t.Context(), sync.OnceFunc(func() { f.setup(t, "/v1/tokens/"+parent.ID+"/revoke", `{}`) })}
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("/v1/events?kind=token&wait=60s&cursor=%d", f.view().Position().LogSize), nil)
	r.Header.Set("Authorization", "Bearer "+secret)
	r.Header.Set(wire.HeaderConsistency, "stale") // so that it blocks only for events
	w := httptest.NewRecorder()
	f.n1.api.Handler().ServeHTTP(w, r)
	return readResponse(t, w.Result()).showing("token.revoked")
}
