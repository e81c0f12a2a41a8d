//go:build extended

package integration

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// fromSharedCA stands for a version of a shared CA key, which the state identifies by its kid.
const fromSharedCA lifecycle.SourceKind = "shared CA"

// A heldCredential is the credential of one revocationCase, and what was derived from it.
type heldCredential struct {
	*recoveryModel
	revocationCase

	name string // of its principal, provider or issuer
	id   string // of its token, its JWT rule or its person, or the serial of stolen
	file string // with its public key
	node *node  // that the command removes

	token string           // a bearer token, or ""
	cert  *tls.Certificate // if there is no token

	provider *idptest.OpenID   // at which its person logs in
	issuer   *idptest.Provider // of its JWT
	rule     string            // that its JWT matches

	stolen keyedCertificate // whose key the command reports

	joinArgs []string // the command that uses its join token
	joined   <-chan ended

	things      map[*derivedKind]useFunc
	connections map[*derivedKind]useFunc // a restart ends them, so they are checked once
}

// holdCredential creates the credential of a case, and derives everything possible from it.
func (m *recoveryModel) holdCredential(c revocationCase) *heldCredential {
	h := &heldCredential{recoveryModel: m, revocationCase: c, name: m.newName("holder"), things: map[*derivedKind]useFunc{}}
	switch c.source {
	case lifecycle.FromNode:
		h.node = m.retiredSigner()
		m.createIssuer(h.name, nil)
	case lifecycle.FromFirstKey:
		h.stolen = h.issueWith(m.admin, sharedIssuer)
		h.id = h.stolen.Serial
	case fromSharedCA:
		m.cli("issuer", "create", h.name, "--parent", sharedIssuer+"-root", "--custody", "shared", "--no-escrow", "--owner", "lab@example.test", "--reason", "test")
	default:
		h.addAdmin()
	}
	for _, kind := range derivedKinds {
		if kind.derive != nil && slices.Contains(kind.sources, c.source) {
			h.things[kind] = kind.derive(h)
		}
	}
	if h.node == nil && strings.Contains(c.command, "$NODE") {
		h.node = m.retiredSigner()
		m.cli("node", "remove", h.node.name, "--lost", "--reason", "test", "--yes")
		h.node.Kill()
	}
	return h
}

// retiredSigner adds a signer that will not rejoin after a recovery.
func (m *recoveryModel) retiredSigner() *node {
	n := m.layOut()
	addBackupDir(m.t, n, m.path("backups"))
	m.enrol(n, client.BreakGlass("model"))
	m.promoteSigner(n, client.BreakGlass("model"))
	m.waitReady(n, "?for=sign")
	m.reconnect(m.nodes...)
	m.nodes, m.retired = m.others(n), append(m.retired, n)
	return n
}

// addAdmin creates an admin whose only credential is of the case's kind.
func (h *heldCredential) addAdmin() {
	add := func(flags ...string) {
		h.cli(append([]string{"principal", "add", h.name, "--role", "admin", "--role", "signer", bypassApproval}, flags...)...)
	}
	key := pkitest.Key(h.t)
	switch h.source {
	case lifecycle.FromClientCert, lifecycle.FromPrincipal:
		ca := pkitest.Root(h.t, h.name)
		h.cert = &tls.Certificate{Certificate: [][]byte{ca.Cert.Raw}, PrivateKey: ca.Key}
		h.file = h.writeFile(h.name+".crt", encodePEM("CERTIFICATE", ca.Cert.Raw))
		add("--cert-of", h.file)
	case lifecycle.FromJWTRule, lifecycle.FromIDP:
		p := idptest.New(h.t)
		h.acknowledged(h.admin.AddIDP(ctx(h.t), wire.AddIDP{Name: h.name, Issuer: p.URL, Audience: "chancery", JWKS: string(p.Keys())}, client.BreakGlass("model")))
		h.id, h.token = h.name+" sub=job", p.Token("chancery", "sub", "job", "exp", h.started.Unix()+3000)
		h.issuer, h.rule = p, h.id
		add("--jwt", h.id)
	case lifecycle.FromPerson:
		p := idptest.New(h.t).ServeOpenID("chancery")
		p.Behave(idptest.Behavior{Claims: map[string]any{"sub": "dana", "email": "dana@example.test"}})
		h.provider = p
		h.acknowledged(h.admin.AddIDP(ctx(h.t), wire.AddIDP{Name: h.name, Issuer: p.URL, Audience: "chancery", CA: p.CA, JWKS: string(p.Keys()), SSO: true}, client.BreakGlass("model")))
		h.id, h.token = h.name+"/dana@example.test", p.Token("chancery", "sub", "dana", "email", "dana@example.test", "exp", h.started.Unix()+3000)
		h.issuer, h.rule = p.Provider, h.name+" sub=dana"
		add("--jwt", h.rule, "--sso-only")
	default: // The approval rule forbids creating a token for another admin, so this one logs in.
		public, err := ssh.NewPublicKey(key.Public())
		h.noError(err)
		private, err := x509.MarshalPKCS8PrivateKey(key)
		h.noError(err)
		h.file = h.writeFile(h.name+".pub", ssh.MarshalAuthorizedKey(public))
		add("--ssh-key", h.file)
		h.cli("login", "--ssh-key", h.writeFile(h.name, encodePEM("PRIVATE KEY", private)), "--out", h.path(h.name+".token"))
		h.token = strings.TrimSpace(string(h.readFile(h.path(h.name + ".token"))))
		me, err := h.client(h.survivor).WhoAmI(ctx(h.t))
		h.noError(err)
		h.id = string(me.TokenID)
	}
}

// client returns a client with the credential.
func (h *heldCredential) client(n *node) *client.Client { return h.clientAs(n, h.token, h.cert) }

// clientAs returns a client with a token, a certificate, or no credential at all.
func (m *recoveryModel) clientAs(n *node, token string, cert *tls.Certificate) *client.Client {
	c, err := client.New(client.Config{Addrs: []string{n.api}, CAFile: m.path("ca.pem"), Token: token, Certificate: cert, Timeout: patience, AttemptTimeout: patience})
	m.noError(err)
	m.t.Cleanup(c.Close)
	return c
}

func (h *heldCredential) connect(n *node) {
	h.connections = map[*derivedKind]useFunc{}
	for _, kind := range derivedKinds {
		if kind.connect != nil && slices.Contains(kind.sources, h.source) {
			h.connections[kind] = kind.connect(h, n)
			h.check(kind, h.connections[kind], n, "before the revocation", false)
		}
	}
}

func (h *heldCredential) revoke() {
	values := map[string]string{"ID": h.id, "FILE": h.file, "NAME": h.name}
	if h.node != nil {
		values["NODE"] = h.node.name
		h.node.Kill()
	}
	args := strings.Fields(h.command)
	for i := range args {
		args[i] = os.Expand(args[i], func(name string) string { return values[name] })
	}
	if r := must(h.t, h.cliEnv, args...); !strings.Contains(r.stdout+r.stderr, h.reports) {
		h.t.Errorf("%s does not report %q:\n%s%s", h.command, h.reports, r.stdout, r.stderr)
	}
}

func (h *heldCredential) verify(n *node, when string, revoked bool) {
	for _, kind := range derivedKinds {
		use, ended := h.things[kind], revoked && slices.Contains(h.ends, kind)
		newEpoch := when == afterRecover || when == afterRestore
		ended = ended || (kind.lostByRestore && when == afterRestore) || (kind.endsWithEpoch && newEpoch)
		if connection := h.connections[kind]; connection != nil {
			use = connection
			delete(h.connections, kind)
		}
		if use != nil && (ended || !kind.singleUse) {
			h.check(kind, use, n, when, ended)
		}
	}
}

// check retries until the node accepts or refuses the thing, and compares that with the case.
func (h *heldCredential) check(kind *derivedKind, use useFunc, n *node, when string, ended bool) {
	var result error
	h.retry(fmt.Sprintf("%s, %s of %q", when, kind.name, h.command), func() error {
		switch result = use(n); {
		case result == nil && ended && kind.connect != nil:
			return errors.New("the connection is still open")
		case errors.Is(result, errRefused):
			return nil
		}
		return result
	})
	if ended != (result != nil) {
		h.t.Errorf("%s: %s of %q: got %v, want ended = %t", when, kind.name, h.command, cmp.Or(result, errors.New("accepted")), ended)
	}
}
