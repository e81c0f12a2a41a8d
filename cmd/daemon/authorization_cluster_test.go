//go:build linux

package daemon

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// authzTimeout only guards against hangs.
const authzTimeout = 2 * time.Minute

func toJSON[T any](t *testing.T, v T) string { return string(must(json.Marshal(v))(t)) }

// fromJSON decodes a response that must be a success.
func fromJSON[T any](t *testing.T, r response) (v T) {
	t.Helper()
	if r.outcome != allowed {
		t.Fatalf("setup request failed: %s: %s", r.outcome, r.body)
	}
	noError(t, json.Unmarshal([]byte(r.body), &v))
	return v
}

// pollUntil waits for the result of a node's background work.
func pollUntil(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(authzTimeout); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timeout waiting until %s", what)
		}
	}
}

// authzNode is a node in this process. Its identity remains usable after shutdown.
type authzNode struct {
	*Daemon
	shutdown func()
}

func (n authzNode) id() lifecycle.NodeID { return n.node.NodeID() }

func authzConfig(t *testing.T, name string) Config {
	c := configure(t, name)
	c.TLS.PlainPublic, c.Log.Level, c.Backup.Dir = false, "error", t.TempDir()
	c.Listen.Vault = testport.Reserve(t)
	c.Listen.EST = testport.Reserve(t)
	c.EST.Labels = []string{"alice-ca.server", "bob-ca.server", "former-ca.server", "revoked-ca.server"}
	c.Cluster.SecretFile = writeTemp(t, testClusterSecret)
	return c
}

func startAuthzNode(t *testing.T, c Config) authzNode {
	testenv.NeedServers(t)
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	ready, done := make(chan *Daemon, 1), make(chan error, 1)
	go func() { done <- Run(ctx, c, "test", func(d *Daemon) { ready <- d }) }()
	var n authzNode
	select {
	case n.Daemon = <-ready:
	case err := <-done:
		t.Fatalf("start %s: %v", c.NodeName, err)
	}
	n.shutdown = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("stop %s: %v", c.NodeName, err)
		}
	})
	t.Cleanup(n.shutdown)
	return n
}

// authzCluster starts with a single voter, n1, so that a slow machine causes no elections.
type authzCluster struct {
	n1              authzNode
	admin           *client.Client
	adminCert       tls.Certificate
	requests, names int
}

func newAuthzCluster(t *testing.T) *authzCluster {
	testenv.NeedServers(t)
	config, dir := authzConfig(t, "n1"), filepath.Join(t.TempDir(), "admin")
	must(Init(t.Context(), config, dir, "test", slog.New(slog.DiscardHandler)))(t)
	f := &authzCluster{n1: startAuthzNode(t, config)}
	f.adminCert = must(tls.LoadX509KeyPair(filepath.Join(dir, "admin.crt"), filepath.Join(dir, "admin.key")))(t)
	f.admin = must(client.New(client.Config{Addrs: []string{config.Advertise.API}, CAFile: filepath.Join(dir, "ca.pem"),
		Certificate: &f.adminCert, Timeout: authzTimeout, AttemptTimeout: authzTimeout}))(t)
	pollUntil(t, "n1 can sign", func() bool { return f.n1.readyFor("sign") == nil })

	// The fixtures call the service and the routes without signatures, and then require them again.
	current := must(f.admin.Cluster(t.Context()))(t)
	current.Settings.SignedChanges = lifecycle.SignaturesOptional
	must(f.admin.SetCluster(t.Context(), wire.SetCluster{Settings: current.Settings}, client.IfMatch(current.Revision)))(t)
	return f
}

func (f *authzCluster) view() *state.View { return f.n1.node.View() }

func (f *authzCluster) uniqueName() string {
	f.names++
	return fmt.Sprintf("temp-%d", f.names)
}

// join starts another node, without roles.
func (f *authzCluster) join(t *testing.T, name string) authzNode {
	config := authzConfig(t, name)
	enter(t.Context(), t, f.admin, config)
	return startAuthzNode(t, config)
}

func (f *authzCluster) changeSettings(t *testing.T, edit func(*lifecycle.Settings)) {
	r := authority.Request{Caller: authority.Caller{Principal: "admin"}, RequestID: must(uuid.NewV7())(t).String(), BreakGlass: "setup"}
	must(f.n1.service.SetSettings(t.Context(), r, 0, func(s lifecycle.Settings) (lifecycle.Settings, error) {
		edit(&s)
		return s, nil
	}))(t)
}

// extendSigningDeadlines keeps signatures from timing out on a slow machine.
func (f *authzCluster) extendSigningDeadlines(t *testing.T) {
	f.changeSettings(t, func(s *lifecycle.Settings) { s.Lease, s.RequestAge = lifecycle.Minute, lifecycle.Minute })
	pollUntil(t, "n1 holds a long lease", func() bool {
		return slices.ContainsFunc(f.n1.node.Status().Reports, func(r cluster.Report) bool {
			return r.Node == f.n1.id() && r.Lease.Usable && r.Lease.ExpiresInMS > int64(lifecycle.DefaultLease)
		})
	})
}

// credential identifies an HTTP caller. The zero value is anonymous.
type credential struct {
	token, cookie string
	cert          *tls.Certificate
	principal     string // for wire.HeaderPrincipal
}

func (f *authzCluster) apiURL(path string) string {
	return "https://" + f.n1.config.Advertise.API + path
}

func (f *authzCluster) publicURL(path string) string { return f.n1.publicURL() + path }

// dialer varies the loopback source address, by which invalid credentials are rate limited.
func (f *authzCluster) dialer() *net.Dialer {
	f.requests++
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+f.requests%251))}}
}

// roundTrip sends a request to a listener of n1. header has pairs of name and value.
func (f *authzCluster) roundTrip(t *testing.T, as credential, method, target, body string, header ...string) (response, http.Header) {
	t.Helper()
	r := must(http.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body)))(t)
	r.Header.Set("Content-Type", wire.TypeJSON)
	if method != http.MethodGet {
		r.Header.Set(wire.HeaderFormat, strconv.FormatUint(command.MaxFormat, 10))
	}
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	if as.principal != "" {
		r.Header.Set(wire.HeaderPrincipal, as.principal)
	}
	config := f.n1.clientTLS()
	config.CurvePreferences = []tls.CurveID{tls.X25519}
	switch {
	case as.token != "":
		r.Header.Set("Authorization", "Bearer "+as.token)
	case as.cookie != "":
		r.AddCookie(&http.Cookie{Name: wire.ConsoleCookie(r.Host), Value: as.cookie})
	case as.cert != nil:
		config.Certificates = []tls.Certificate{*as.cert}
	}
	c := http.Client{Timeout: authzTimeout, Transport: &http.Transport{TLSClientConfig: config, DialContext: f.dialer().DialContext, DisableKeepAlives: true}}
	resp := must(c.Do(r))(t)
	return readResponse(t, resp), resp.Header
}

// readResponse uses the code of an API error or the type of an ACME problem as the outcome.
func readResponse(t *testing.T, resp *http.Response) response {
	defer resp.Body.Close()
	body := must(io.ReadAll(resp.Body))(t)
	if resp.StatusCode/100 == 2 {
		return response{allowed, string(body)}
	}
	var e struct{ Code, Type string }
	if err := json.Unmarshal(body, &e); err != nil {
		e.Code = resp.Status
	}
	return response{outcome(cmp.Or(e.Code, strings.TrimPrefix(e.Type, "urn:ietf:params:acme:error:"))), string(body)}
}

func (f *authzCluster) post(t *testing.T, as credential, path, body string, header ...string) response {
	t.Helper()
	r, _ := f.roundTrip(t, as, http.MethodPost, f.apiURL(path), body, header...)
	return r
}

// setup sends a request as the first admin and requires it to succeed.
func (f *authzCluster) setup(t *testing.T, path, body string) response {
	t.Helper()
	r := f.post(t, credential{cert: &f.adminCert}, path, body)
	if r.outcome != allowed {
		t.Fatalf("POST %s: %s", path, r.body)
	}
	return r
}

// ownerAndReason are the JSON fields that every new key needs.
const ownerAndReason = `"owner":"me@example.test","business_reason":"test"`

// createKey and createIssuer take further JSON fields, and do not wait for activation.
func (f *authzCluster) createKey(t *testing.T, name, fields string) {
	t.Helper()
	f.setup(t, "/v1/keys?wait=committed", fmt.Sprintf(`{"name":%q,"alg":"ES256",%s,%s}`, name, ownerAndReason, fields))
}

func (f *authzCluster) createIssuer(t *testing.T, name, fields string) {
	t.Helper()
	f.setup(t, "/v1/issuers?wait=committed", fmt.Sprintf(`{"name":%q,%s,%s}`, name, ownerAndReason, fields))
}

func (f *authzCluster) awaitActive(t *testing.T, keys ...string) {
	t.Helper()
	for _, k := range keys {
		pollUntil(t, k+" is active", func() bool { return f.view().Key(lifecycle.KeyID(k)).Active != 0 })
	}
}

// awaitCA waits until a node's instance of an issuer has a CRL and n1 is its OCSP responder.
func (f *authzCluster) awaitCA(t *testing.T, issuer string, n authzNode) (ca *lifecycle.CACert) {
	t.Helper()
	f.awaitActive(t, issuer)
	pollUntil(t, issuer+" is published", func() bool {
		v := f.view()
		ca = v.CACert(lifecycle.KeyID(issuer), 1, n.id())
		return ca != nil && v.CRLState(ca.KID, 0) != nil && v.ResponderUnder(ca.KID, f.n1.id(), "") != nil
	})
	return ca
}

func spkiOf(t *testing.T, key crypto.Signer) []byte {
	return must(x509.MarshalPKIXPublicKey(key.Public()))(t)
}

func csrOf(t *testing.T, key crypto.Signer, dns ...string) []byte {
	return must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: dns}, key))(t)
}

func pemText(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func parseLeaf(t *testing.T, text string) *x509.Certificate {
	return must(userinput.Certificates("response", []byte(text)))(t)[0]
}

func selfSignedTLS(t *testing.T) *tls.Certificate {
	ca := pkitest.Root(t, "client")
	return &tls.Certificate{Certificate: [][]byte{ca.Cert.Raw}, PrivateKey: ca.Key, Leaf: ca.Cert}
}

func sha256Of(b []byte) []byte {
	sum := sha256.Sum256(b)
	return sum[:]
}
