//go:build extended

package integration

import (
	"bufio"
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/acme"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// A useFunc uses a derived thing at a node. It returns errRefused if the thing has ended. Any other
// error may be temporary.
type useFunc func(*node) error

var errRefused = errors.New("refused")

func refusedIf(refused bool, err error) error {
	if refused {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return err
}

func refusedWith(err error, codes ...wire.Code) error {
	return refusedIf(err != nil && slices.Contains(codes, wire.CodeOf(err)), err)
}

// A derivedKind is something that a credential, a node or a CA key can be used to get.
type derivedKind struct {
	name    string
	route   string // that hands it out, if any
	sources []lifecycle.SourceKind

	derive    func(*heldCredential) useFunc
	connect   func(*heldCredential, *node) useFunc // instead of derive, for a connection
	singleUse bool                                 // it is tried only once it must have ended

	lostByRestore bool // it depends on a secret that no backup contains
	endsWithEpoch bool // both recover and restore end it
}

var (
	credentials          = []lifecycle.SourceKind{lifecycle.FromToken, lifecycle.FromClientCert, lifecycle.FromSSHKey, lifecycle.FromJWTRule, lifecycle.FromIDP, lifecycle.FromPrincipal}
	credentialsAndPeople = append(slices.Clone(credentials), lifecycle.FromPerson)
	fromNode             = []lifecycle.SourceKind{lifecycle.FromNode}

	derivedKinds = []*derivedKind{
		loginToken, consoleSession, tunnel, eventStream, renewableCertificate, successorCertificate, hostCertificate, successorHostCertificate,
		apiToken, secondGenerationToken, acmeAccount, acmeBinding, joinToken,
		nodeTLSCertificate, nodeStatusCertificate, nodeBackup, nodeMembership, nodeSuccessorCertificate, sharedCACertificate, rekeyedCertificate,
		personalCertificate, ssoSession, idToken, vaultLogin, estPassword, estCertificate, testToken, testCertificate,
	}
)

func (h *heldCredential) useToken(token string) useFunc {
	return func(n *node) error {
		return refusedWith(h.request(n, token, http.MethodGet, wire.PathWhoAmI, ""), wire.Unauthenticated)
	}
}

var loginToken = &derivedKind{name: "a login token", route: "login", sources: []lifecycle.SourceKind{lifecycle.FromSSHKey},
	derive: func(h *heldCredential) useFunc { return h.useToken(h.token) }}

var consoleSession = &derivedKind{name: "a console session", route: "auth.session", sources: credentialsAndPeople, derive: func(h *heldCredential) useFunc {
	session, err := h.client(h.survivor).OpenSession(ctx(h.t))
	h.noError(err)
	return h.useToken(session.Token)
}}

var vaultLogin = &derivedKind{name: "a login of a Vault client", endsWithEpoch: true,
	sources: []lifecycle.SourceKind{lifecycle.FromToken, lifecycle.FromSSHKey, lifecycle.FromJWTRule, lifecycle.FromIDP, lifecycle.FromPerson},
	derive: func(h *heldCredential) useFunc {
		var login struct {
			Auth struct {
				Token string `json:"client_token"`
			}
		}
		post := func(n *node, path, body string) error {
			req, err := http.NewRequest(http.MethodPost, "https://"+n.vault+path, strings.NewReader(body))
			h.noError(err)
			req.Header.Set("X-Vault-Token", login.Auth.Token)
			resp, err := h.https.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return refusedIf(resp.StatusCode == http.StatusForbidden, errors.New(resp.Status))
			}
			return json.NewDecoder(resp.Body).Decode(&login)
		}
		h.catchUp(h.survivor)
		h.retry("log in as a Vault client", func() error { return post(h.survivor, "/v1/auth/jwt/login", fmt.Sprintf(`{"jwt":%q}`, h.token)) })
		return func(n *node) error { return post(n, "/v1/auth/token/renew-self", "") }
	}}

var idToken = &derivedKind{name: "an ID token", sources: []lifecycle.SourceKind{lifecycle.FromPerson},
	derive: func(h *heldCredential) useFunc { return h.useToken(h.token) }}

var ssoSession = &derivedKind{name: "a session from the console's single sign-on", sources: []lifecycle.SourceKind{lifecycle.FromPerson}, derive: func(h *heldCredential) useFunc {
	post := func(path string, in, out any) []*http.Cookie {
		body, err := json.Marshal(in)
		h.noError(err)
		resp, err := h.https.Post("https://"+h.survivor.api+path, wire.TypeJSON, bytes.NewReader(body))
		h.noError(err)
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			h.t.Fatalf("POST %s: %v", path, wire.ReadError(resp.StatusCode, resp.Body))
		}
		h.noError(json.NewDecoder(resp.Body).Decode(out))
		return resp.Cookies()
	}
	h.catchUp(h.survivor)
	var a wire.ConsoleAuthorization
	post(wire.PathConsoleSSOStart, wire.ConsoleSSOStart{Provider: h.name}, &a)

	roots, err := userinput.Pool("the provider's CA", []byte(h.provider.CA))
	h.noError(err)
	visit, err := http.NewRequestWithContext(ctx(h.t), http.MethodGet, a.URL, nil)
	h.noError(err)
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}).RoundTrip(visit)
	h.noError(err)
	defer resp.Body.Close()
	redirect, err := resp.Location()
	h.noError(err)

	cookies := post(wire.PathConsoleSSO, wire.ConsoleSSO{Provider: h.name, Code: redirect.Query().Get("code"), Nonce: a.Nonce, Verifier: a.Verifier}, &struct{}{})
	return h.useToken(cookies[0].Value)
}}

func (h *heldCredential) createTokenWith(c *client.Client, principal string) string {
	defer h.allowBreakGlass()()
	token, err := c.CreateToken(ctx(h.t), wire.CreateToken{Principal: principal}, client.BreakGlass("model"))
	h.noError(err)
	return token.Secret
}

var apiToken = &derivedKind{name: "another principal's API token", route: "token.create", sources: credentialsAndPeople, derive: func(h *heldCredential) useFunc {
	return h.useToken(h.createTokenWith(h.client(h.survivor), "prober"))
}}

var secondGenerationToken = &derivedKind{name: "an API token created with a derived token", route: "token.create", sources: credentials, derive: func(h *heldCredential) useFunc {
	own := h.createTokenWith(h.client(h.survivor), h.name)
	return h.useToken(h.createTokenWith(h.clientAs(h.survivor, own, nil), "prober"))
}}

// allowBreakGlass lets the credential's principal skip approvals until undo is called.
func (h *heldCredential) allowBreakGlass() (undo func()) {
	h.cli("cluster", "set", "--file", h.writeFile("glass.json", fmt.Appendf(nil, `{"break_glass": ["admin", %q]}`, h.name)), bypassApproval)
	return func() {
		h.cli("cluster", "set", "--file", h.writeFile("glass.json", []byte(`{"break_glass": ["admin"]}`)), bypassApproval)
	}
}

// addTestIdentity registers a consumer of one key with the held credential.
func (h *heldCredential) addTestIdentity(key string) probedConsumer {
	defer h.allowBreakGlass()()
	return h.registerProbed(h.client(h.survivor), h.newName("probed"), key)
}

var testToken = &derivedKind{name: "the JWTs of a test identity", route: "consumer.test-tokens", sources: credentialsAndPeople, derive: func(h *heldCredential) useFunc {
	c := h.addTestIdentity(tokenKey)
	return func(n *node) error { return refusedWith(h.tryTestTokens(n, c), wire.Denied, wire.Unauthenticated) }
}}

var testCertificate = &derivedKind{name: "a certificate of a test identity", route: "consumer.register", sources: credentialsAndPeople, derive: func(h *heldCredential) useFunc {
	c := h.addTestIdentity(sharedIssuer)
	serial := h.awaitTestCertificate(c)
	return func(*node) error {
		valid, err := h.isTestCertificateValid(c, serial)
		if err == nil && !valid {
			return errRefused
		}
		return err
	}
}}

var joinToken = &derivedKind{name: "a join token", route: "node.token", sources: credentialsAndPeople, singleUse: true, derive: func(h *heldCredential) useFunc {
	defer h.allowBreakGlass()()
	token, err := h.client(h.survivor).CreateJoinToken(ctx(h.t), wire.CreateJoinToken{TTL: lifecycle.Hour}, client.BreakGlass("model"))
	h.noError(err)
	joiner := h.layOut()
	h.nodes = h.others(joiner)
	h.joinArgs = []string{"join", "--config", joiner.config, "--token-file", h.writeFile(h.name+".join", []byte(token.Token))}
	return func(*node) error {
		r := <-h.joined
		if r.code == 0 {
			return nil
		}
		// A recovery deletes all join tokens, and a restore also replaces the CAs that they pin.
		if regexp.MustCompile("expired|token is unknown|that the token pins").MatchString(r.stderr) {
			return errRefused
		}
		h.startJoin()
		return errors.New(r.stderr)
	}
}}

// startJoin tries a join token that must have ended. It does not wait, because join retries for 30 s
// if no node has a CA that the token pins.
func (h *heldCredential) startJoin() {
	joined := make(chan ended, 1)
	h.joined = joined
	go func() { joined <- run(h.t, nil, h.joinArgs...) }()
}

func acmeResult(err error) error {
	problem, ok := errors.AsType[*acme.Error](err)
	return refusedIf(errors.Is(err, acme.ErrNoAccount) || ok && (problem.StatusCode == http.StatusUnauthorized || problem.StatusCode == http.StatusForbidden), err)
}

func (h *heldCredential) bind() *acme.Account {
	defer h.allowBreakGlass()()
	b, err := h.client(h.survivor).BindAccount(ctx(h.t), wire.BindAccount{Principal: "prober", Issuer: sharedIssuer, Uses: 20}, client.BreakGlass("model"))
	h.noError(err)
	key, err := base64.RawURLEncoding.DecodeString(b.HMACKey)
	h.noError(err)
	return &acme.Account{ExternalAccountBinding: &acme.ExternalAccountBinding{KID: b.KeyID, Key: key}}
}

var acmeAccount = &derivedKind{name: "an ACME account", route: "acme.bind", sources: credentialsAndPeople, derive: func(h *heldCredential) useFunc {
	key := pkitest.Key(h.t)
	_, err := h.acmeClient(h.survivor, sharedIssuer, key).Register(ctx(h.t), h.bind(), acme.AcceptTOS)
	h.noError(err)
	return func(n *node) error {
		_, err := h.acmeClient(n, sharedIssuer, key).GetReg(ctx(h.t), "")
		return acmeResult(err)
	}
}}

var acmeBinding = &derivedKind{name: "an ACME binding", route: "acme.bind", sources: credentialsAndPeople, lostByRestore: true, derive: func(h *heldCredential) useFunc {
	binding := h.bind()
	return func(n *node) error {
		_, err := h.acmeClient(n, sharedIssuer, pkitest.Key(h.t)).Register(ctx(h.t), binding, acme.AcceptTOS)
		return acmeResult(err)
	}
}}

// A keyedCertificate can request its successor without a credential.
type keyedCertificate struct {
	*wire.IssuedCertificate
	key crypto.Signer
	csr string
}

// newRequest returns a new key and its CSR, without a certificate.
func (h *heldCredential) newRequest() keyedCertificate {
	key := pkitest.Key(h.t)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{h.name + ".corp.test"}}, key)
	h.noError(err)
	return keyedCertificate{key: key, csr: string(encodePEM("CERTIFICATE REQUEST", der))}
}

func (h *heldCredential) issueWith(c *client.Client, issuer string) keyedCertificate {
	k := h.newRequest()
	h.retry("issue a certificate of "+issuer, func() (err error) {
		k.IssuedCertificate, err = c.IssueCertificate(ctx(h.t), issuer, wire.IssueCertificate{Profile: derivedProfile, CSR: k.csr})
		return err
	})
	return k
}

func (h *heldCredential) renew(n *node, old keyedCertificate) (next keyedCertificate, err error) {
	return h.renewWith(h.clientAs(n, "", nil), old)
}

func (h *heldCredential) renewWith(c *client.Client, old keyedCertificate) (next keyedCertificate, err error) {
	id, at := client.NewRequestID(), lifecycle.Instant(time.Now().UnixMilli())
	digest := sha256.Sum256(issuing.RenewalStatement(h.parseCertificate(old.PEM).Raw, id, at, []byte(old.csr)))
	proof, err := old.key.Sign(rand.Reader, digest[:], crypto.SHA256)
	h.noError(err)
	next = old
	next.IssuedCertificate, err = c.RenewCertificate(ctx(h.t), old.Serial,
		wire.RenewCertificate{CSR: old.csr, At: wire.Time(at), Proof: proof}, client.WithRequestID(id))
	return next, err
}

func (h *heldCredential) useCertificate(k keyedCertificate, alsoRefusals ...wire.Code) useFunc {
	return func(n *node) error {
		_, err := h.renew(n, k)
		return refusedWith(err, append(alsoRefusals, wire.Denied)...)
	}
}

func (h *heldCredential) successorOf(old keyedCertificate) (next keyedCertificate) {
	h.retry("renew a certificate", func() (err error) {
		next, err = h.renew(h.survivor, old)
		return err
	})
	return next
}

var renewableCertificate = &derivedKind{name: "a certificate", route: "cert.issue", sources: credentials, derive: func(h *heldCredential) useFunc {
	return h.useCertificate(h.issueWith(h.client(h.survivor), sharedIssuer))
}}

var successorCertificate = &derivedKind{name: "the successor of a certificate", route: "cert.renew", sources: credentials, derive: func(h *heldCredential) useFunc {
	return h.useCertificate(h.successorOf(h.successorOf(h.issueWith(h.client(h.survivor), sharedIssuer))))
}}

// personalCertificate never renews with its key alone, so it is used with the person's login.
var personalCertificate = &derivedKind{name: "a person's certificate", route: "cert.issue", sources: []lifecycle.SourceKind{lifecycle.FromPerson}, derive: func(h *heldCredential) useFunc {
	k := h.issueWith(h.client(h.survivor), sharedIssuer)
	return func(n *node) error {
		if _, err := h.renew(n, k); err == nil {
			h.t.Errorf("certificate %s of %s renewed with its key alone", k.Serial, h.id)
		}
		_, err := h.renewWith(h.client(n), k)
		return refusedWith(err, wire.CertificateRevoked)
	}
}}

// rekeyedCertificate is what a thief has after renewing a stolen key's certificate twice, each time to a
// key of their own.
var rekeyedCertificate = &derivedKind{name: "a successor with another key", route: "cert.renew", sources: []lifecycle.SourceKind{lifecycle.FromFirstKey}, derive: func(h *heldCredential) useFunc {
	k := h.stolen
	for range 2 {
		next := h.newRequest()
		k.csr = next.csr
		k = h.successorOf(k)
		k.key = next.key
	}
	return h.useCertificate(k, wire.CertificateRevoked)
}}

var (
	hostCertificate          = &derivedKind{name: "an SSH host certificate", route: "ssh.sign", sources: credentials, derive: deriveHostCertificate(0)}
	successorHostCertificate = &derivedKind{name: "the successor of an SSH host certificate", route: "ssh.renew", sources: credentials, derive: deriveHostCertificate(2)}
)

func deriveHostCertificate(renewals int) func(*heldCredential) useFunc {
	return func(h *heldCredential) useFunc {
		key, err := ssh.NewSignerFromKey(pkitest.Key(h.t))
		h.noError(err)
		var cert *wire.SSHCertificate
		h.retry("issue a host certificate", func() (err error) {
			order := wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(key.PublicKey())), Hosts: []string{h.name + ".corp.test"}}
			cert, err = h.client(h.survivor).SignSSH(ctx(h.t), sshCA, order)
			return err
		})
		renew := func(n *node) (*wire.SSHCertificate, error) {
			old, err := userinput.SSHCertificate("response", []byte(cert.Certificate))
			h.noError(err)
			id, at := client.NewRequestID(), lifecycle.Instant(time.Now().UnixMilli())
			proof, err := key.Sign(rand.Reader, issuing.SSHRenewalStatement(old.Marshal(), id, at))
			h.noError(err)
			return h.clientAs(n, "", nil).RenewSSH(ctx(h.t), cert.Serial, wire.RenewSSH{At: wire.Time(at), Proof: ssh.Marshal(proof)}, client.WithRequestID(id))
		}
		for range renewals {
			h.retry("renew a host certificate", func() error {
				next, err := renew(h.survivor)
				if err == nil {
					cert = next
				}
				return err
			})
		}
		return func(n *node) error {
			_, err := renew(n)
			return refusedWith(err, wire.Denied)
		}
	}
}

var sharedCACertificate = &derivedKind{name: "a certificate of the shared key", sources: []lifecycle.SourceKind{fromSharedCA}, derive: func(h *heldCredential) useFunc {
	return h.useCertificate(h.issueWith(h.admin, h.name), wire.NoActiveVersion)
}}

var nodeSuccessorCertificate = &derivedKind{name: "another node's successor of the node's certificate", sources: fromNode, derive: func(h *heldCredential) useFunc {
	atNode := h.clientWith(func(*client.Config) {}, h.node)
	h.t.Cleanup(atNode.Close)
	first := h.issueWith(atNode, h.name)
	successor := h.successorOf(first)
	h.noError(errors.Join(expect("issuing node", first.Node, h.node.name), expect("renewing node", successor.Node, h.survivor.name)))
	return func(n *node) error {
		status, err := h.admin.Certificate(ctx(h.t), successor.Serial, client.At(n.api))
		if err == nil && status.Revocation == nil {
			return nil
		}
		return h.useCertificate(successor, wire.CertificateRevoked)(n)
	}
}}

// exportBundle returns the file of CAs that a client would get from n now.
func (h *heldCredential) exportBundle(n *node) string {
	file := h.path(h.newName("bundle") + ".pem")
	h.cli("cluster", "ca", "--addr", n.api, "--out", file)
	return file
}

// nodeCertificate verifies a certificate from the node's disk with nothing but the bundle, as curl would.
func nodeCertificate(file string) func(*heldCredential) useFunc {
	return func(h *heldCredential) useFunc {
		path := h.node.data("identity", file)
		eventually(h.t, time.Minute, "the new node has written "+file, func() string {
			if _, err := os.Stat(path); err != nil {
				return err.Error()
			}
			return ""
		})
		cert := h.parseCertificate(string(h.readFile(path)))
		return func(n *node) error {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(h.readFile(h.exportBundle(n)))
			_, err := cert.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
			return refusedIf(errors.As(err, new(x509.UnknownAuthorityError)), err)
		}
	}
}

var (
	nodeTLSCertificate    = &derivedKind{name: "the node's TLS certificate", sources: fromNode, derive: nodeCertificate("node.crt")}
	nodeStatusCertificate = &derivedKind{name: "the node's status certificate", sources: fromNode, derive: nodeCertificate("status.crt")}
)

var nodeBackup = &derivedKind{name: "a backup that the node signed", sources: fromNode, derive: func(h *heldCredential) useFunc {
	var written struct{ File string }
	h.noError(json.Unmarshal([]byte(h.node.must("backup", "now", "--config", h.node.config, "-o", "json").stdout), &written))
	file := h.writeFile(h.name+".age", h.readFile(written.File))
	return func(n *node) error {
		r := run(h.t, nil, "restore", file, "--check", "--identity", h.path("backup.key"), "--ca", h.exportBundle(n))
		if r.code == 0 {
			return nil
		}
		return refusedIf(strings.Contains(r.stderr, "sign"), errors.New(r.stderr))
	}
}}

var nodeMembership = &derivedKind{name: "the node's membership", sources: fromNode, derive: func(h *heldCredential) useFunc {
	row, err := h.admin.Node(ctx(h.t), h.node.name)
	h.noError(err)
	return func(n *node) error {
		now, err := h.admin.Node(ctx(h.t), row.ID, client.At(n.api))
		if err != nil || now.Status != lifecycle.Removed || !now.Compromised {
			return err
		}
		return errRefused
	}
}}

// upgrade sends a request with the credential, and returns the connection after the response's header.
func (h *heldCredential) upgrade(n *node, path string, header http.Header, wantStatus int) (*tls.Conn, io.Reader) {
	config := h.https.Transport.(*http.Transport).TLSClientConfig.Clone()
	if config.NextProtos = nil; h.cert != nil {
		config.Certificates = []tls.Certificate{*h.cert}
	} else {
		header.Set("Authorization", "Bearer "+h.token)
	}
	conn, err := tls.Dial("tcp", n.api, config)
	h.noError(err)
	h.t.Cleanup(func() { conn.Close() })
	req, err := http.NewRequest(http.MethodGet, "https://"+n.api+path, nil)
	h.noError(err)
	req.Header = header
	h.noError(req.Write(conn))
	resp, err := http.ReadResponse(bufio.NewReader(conn), req)
	h.noError(err)
	h.noError(expect("status of "+path, resp.StatusCode, wantStatus))
	return conn, resp.Body
}

var tunnel = &derivedKind{name: "a tunnel", route: "node.tunnel", sources: credentialsAndPeople, connect: func(h *heldCredential, n *node) useFunc {
	outer, _ := h.upgrade(n, wire.PathTunnel+"?to="+n.api, http.Header{"Connection": {"Upgrade"}, "Upgrade": {wire.TunnelProtocol}}, http.StatusSwitchingProtocols)
	config := h.https.Transport.(*http.Transport).TLSClientConfig.Clone()
	config.NextProtos, config.ServerName = nil, strings.Split(n.api, ":")[0]
	inner := tls.Client(outer, config)
	responses := bufio.NewReader(inner)
	return func(*node) error {
		if _, err := io.WriteString(inner, "HEAD "+wire.PathLive+" HTTP/1.1\r\nHost: node\r\n\r\n"); err != nil {
			return refusedIf(true, err)
		}
		resp, err := http.ReadResponse(responses, &http.Request{Method: http.MethodHead})
		if err != nil {
			return refusedIf(true, err)
		}
		return resp.Body.Close()
	}
}}

var eventStream = &derivedKind{name: "an event stream", route: "event.list", sources: credentialsAndPeople, connect: func(h *heldCredential, n *node) useFunc {
	_, events := h.upgrade(n, wire.PathEvents, http.Header{"Accept": {wire.TypeEvents}}, http.StatusOK)
	closed := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, events) // any error ends the stream
		close(closed)
	}()
	return func(*node) error {
		select {
		case <-closed:
			return errRefused
		default:
			return nil
		}
	}
}}
