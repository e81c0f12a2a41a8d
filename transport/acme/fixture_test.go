package acme

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/acme/prove"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// fixture is a cluster with the issuer corp, as two nodes serve it: the first leads, the
// second sends on to it. web-01 may have names under corp.test, web-02 none.
type fixture struct {
	*testing.T
	ledger  *ledgertest.Ledger
	service *authority.Service
	acme    *acme.Service
	store   *hsmtest.Fault
	nodes   [2]*Handler
	prover  *prove.Prover // of the leader; it is set before the first message
	secrets [][]byte
	lacks   [2]error // why a node has none of them
}

type journal struct{}

func (journal) Append(context.Context, audit.Record) (uint64, error)        { return 1, nil }
func (journal) AppendBatch(context.Context, []audit.Record) (uint64, error) { return 1, nil }
func (journal) AppendAsync(audit.Record) error                              { return nil }
func (journal) Head() audit.Head                                            { return audit.Head{} }
func (journal) Unsettled() iter.Seq2[audit.Entry, error] {

	return func(func(audit.Entry, error) bool) {}
}

func (journal) Begin(context.Context, ...audit.Record) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

func newFixture(t *testing.T) *fixture { return newFixtureWithFormat(t, command.MaxFormat) }

// newFixtureWithFormat starts at the real time, which request IDs carry.
func newFixtureWithFormat(t *testing.T, format uint64) *fixture {
	return newFixtureAt(t, format, time.Now())
}

func newFixtureAt(t *testing.T, format uint64, start time.Time) *fixture {
	clock := ledgertest.NewClock()
	clock.Advance(start.Sub(clock.Now()))
	f := &fixture{T: t, ledger: ledgertest.New(t, ledgertest.WithClock(clock)), secrets: [][]byte{bytes.Repeat([]byte{7}, 32)}, prover: new(prove.Prover)}
	ledgertest.GenesisIn(t, f.ledger, format, "n1", "node2")
	began := time.Now()
	elapsed := func() time.Duration { return time.Since(began) }
	store := hsmtest.NewFault(hsmtest.Soft(t))
	f.store = store
	signer := signing.New(signing.Config{Ledger: f.ledger, Lease: f.ledger, Store: store, Audit: journal{}, Clock: clock.Now, Elapsed: elapsed, MaxAge: time.Minute,
		Record: func(context.Context, []command.SignatureGroup) (state.Outcome, error) {
			t.Error("a certificate was recorded as a signature")
			return state.Outcome{}, ledger.ErrStopped
		}})
	certificates := issuing.New(issuing.Config{Ledger: f.ledger, Signer: signer, Propose: func(ctx context.Context, c command.Body) (state.Outcome, error) {
		return f.ledger.Propose(ctx, f.ledger.Command(pkitest.WithoutSalts(f.ledger.View(), c)))
	}, Journal: journal{}, Logger: slog.New(slog.DiscardHandler),
		Clock: clock.Now, Elapsed: elapsed, Bases: func() []string { return []string{"http://pki.test"} }})
	if err := certificates.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.service = authority.New(authority.Config{Ledger: f.ledger, Audit: journal{}, Clock: clock.Now})
	f.issuer(store, "root", lifecycle.RootIssuer, "")
	f.issuer(store, "corp", lifecycle.IssuingIssuer, "root")
	for range 3 { // a root, what it signs, and what that signs
		for _, task := range issuing.Plan(f.ledger.View(), f.ledger.NodeID(), clock.At()) {
			if err := certificates.Do(t.Context(), f.ledger.View(), task); err != nil {
				t.Fatal(err)
			}
		}
	}
	f.ledger.Must(t, &command.SetProfile{Name: "web", Terms: lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}, ExtendedUsage: []string{"serverAuth"}, Keys: []string{"P-256"},
		DefaultValidity: 30 * lifecycle.Day, MaxValidity: 90 * lifecycle.Day, CommonName: "first",
		Names: []lifecycle.NameRule{{Requester: "web-01", DNS: []string{"**.corp.test", "=*.apps.corp.test"}, IPs: []string{"10.0.0.0/8"}}}}})
	for _, name := range []string{"web-01", "web-02"} {
		f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp"}}}})
	}
	f.speak("web", "server")
	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	for i := range f.nodes {
		svc := acme.New(acme.Config{Ledger: f.ledger, Authority: f.service, Issuing: certificates, Secrets: func() ([][]byte, error) { return f.secrets, f.lacks[i] }, Prover: f.prover, Clock: clock.Now, Elapsed: elapsed})
		f.nodes[i] = New(Config{Service: svc, Logger: logger, Leading: func() bool { return i == 0 },
			Relay: func(ctx context.Context, _ lifecycle.NodeID, q Request) (Answer, error) {
				return f.nodes[0].Answer(ctx, q), nil
			}})
	}
	f.acme = f.nodes[0].Service
	return f
}

func (f *fixture) issuer(store hsm.KeyStore, name lifecycle.KeyID, kind lifecycle.IssuerKind, parent lifecycle.KeyID) {
	self := f.ledger.NodeID()
	key := command.CreateKey{Name: name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: []command.Intent{{Node: self, CKAID: ledgertest.CKAID(string(name))}}}
	if kind == lifecycle.RootIssuer {
		key.Custody, key.Node = lifecycle.Singleton, self
	}
	f.ledger.Must(f, &command.CreateIssuer{Key: key, Of: kind, Parent: parent, Terms: lifecycle.DefaultIssuerTerms(kind, "test "+string(name))})
	o, err := store.Generate(hsmtest.Context(f), hsm.Spec{ID: hsm.ObjectID(key.Instances[0].CKAID), Alg: lifecycle.ES256})
	if err != nil {
		f.Fatal(err)
	}
	kid, err := publish.Thumbprint(o.SPKI)
	if err != nil {
		f.Fatal(err)
	}
	f.ledger.Must(f, &command.BindInstance{Key: name, Version: 1, Node: self, CKAID: key.Instances[0].CKAID, SPKI: o.SPKI, KID: kid, Driver: "soft"})
	f.ledger.Must(f, &command.ActivateVersion{Key: name, Version: 1, Early: true, Comment: "test"})
}

// speak sets the profiles for ACME clients of corp.
func (f *fixture) speak(profiles ...string) {
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	terms.ACME = profiles
	f.ledger.Must(f, &command.SetIssuer{Issuer: "corp", Terms: terms})
}

// binding of a principal, made by the admin.
func (f *fixture) binding(principal string) acme.Credential { return f.bindingFor(principal, 1) }

func (f *fixture) bindingFor(principal string, uses int) acme.Credential {
	f.Helper()
	b, err := f.service.Bind(f.Context(), authority.Request{Caller: authority.Caller{Principal: ledgertest.Admin}, RequestID: uuid.Must(uuid.NewV7()).String()}, principal, "corp", lifecycle.Hour, uses)
	if err != nil {
		f.Fatal(err)
	}
	c, err := f.acme.Write(f.Context(), b)
	if err != nil {
		f.Fatal(err)
	}
	return c
}

// client is a small one of the protocol, which can do everything wrong.
type client struct {
	*fixture
	key  *ecdsa.PrivateKey
	kid  string // "" = no account yet
	node int    // that it asks
}

const base = "https://pki.test/acme/corp"

func (f *fixture) client() *client { return &client{fixture: f, key: newKey(f.T)} }

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// reply is an answer with its object or error document.
type reply struct {
	status int
	header http.Header
	body   []byte
	object map[string]any
}

func (r *reply) text(name string) string { s, _ := r.object[name].(string); return s }
func (r *reply) list(name string) (out []string) {
	for _, v := range r.object[name].([]any) {
		out = append(out, v.(string))
	}
	return out
}

func (f *fixture) send(node int, method, target, contentType string, body []byte) *reply {
	f.Helper()
	u, err := url.Parse(target)
	if err != nil {
		f.Fatal(err)
	}
	r := httptest.NewRequest(method, target, bytes.NewReader(body))
	r.Host, r.TLS = u.Host, &tls.ConnectionState{}
	r.Header.Set("Content-Type", contentType)
	rec := httptest.NewRecorder()
	f.nodes[node].ServeHTTP(rec, r)
	out := &reply{status: rec.Code, header: rec.Header(), body: rec.Body.Bytes(), object: map[string]any{}}
	if strings.HasSuffix(rec.Header().Get("Content-Type"), "json") {
		if err := json.Unmarshal(out.body, &out.object); err != nil {
			f.Fatalf("%s: %v in %s", target, err, out.body)
		}
	}
	if method == http.MethodPost && out.header.Get("Replay-Nonce") == "" {
		f.Errorf("%s: no nonce in the answer", target)
	}
	return out
}

func (f *fixture) nonce(node int) string {
	return f.send(node, http.MethodHead, base+"/new-nonce", "", nil).header.Get("Replay-Nonce")
}

// sign makes a message as the client's library would.
func (c *client) sign(target, nonce string, payload any) []byte {
	c.Helper()
	o := (&jose.SignerOptions{}).WithHeader("url", target).WithHeader("nonce", nonce)
	key := jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: c.key, KeyID: c.kid}}
	if c.kid == "" {
		key.Key, o.EmbedJWK = c.key, true
	}
	return c.jws(key, o, payload)
}

func (c *client) jws(key jose.SigningKey, o *jose.SignerOptions, payload any) []byte {
	c.Helper()
	s, err := jose.NewSigner(key, o)
	if err != nil {
		c.Fatal(err)
	}
	b := []byte{}
	if payload != nil {
		if b, err = json.Marshal(payload); err != nil {
			c.Fatal(err)
		}
	}
	m, err := s.Sign(b)
	if err != nil {
		c.Fatal(err)
	}
	return []byte(m.FullSerialize())
}

const joseType = "application/jose+json"

// post sends a message to one node, with a nonce of the other. A nil payload reads.
func (c *client) post(target string, payload any) *reply {
	c.Helper()
	return c.send(c.node, http.MethodPost, target, joseType, c.sign(target, c.nonce(1-c.node), payload))
}

// bound is the payload that opens an account.
func (c *client) bound(b acme.Credential) map[string]any {
	c.Helper()
	mac, err := base64.RawURLEncoding.DecodeString(b.MACKey)
	if err != nil {
		c.Fatal(err)
	}
	o := (&jose.SignerOptions{}).WithHeader("url", base+"/new-account").WithHeader("kid", b.KeyID)
	return map[string]any{"contact": []string{"mailto:web@example.com"}, "termsOfServiceAgreed": true,
		"externalAccountBinding": json.RawMessage(c.jws(jose.SigningKey{Algorithm: jose.HS256, Key: mac}, o, jose.JSONWebKey{Key: c.key.Public()}))}
}

// account is a client with an account of a principal.
func (f *fixture) account(principal string) *client {
	f.Helper()
	c := f.client()
	r := c.post(base+"/new-account", c.bound(f.binding(principal)))
	if r.status != http.StatusCreated || r.text("status") != "valid" {
		f.Fatalf("open an account: %d %s", r.status, r.body)
	}
	c.kid = r.header.Get("Location")
	return c
}

func dns(names ...string) map[string]any {
	ids := []acme.Identifier{}
	for _, n := range names {
		ids = append(ids, acme.Identifier{Type: "dns", Value: n})
	}
	return map[string]any{"identifiers": ids}
}

func csr(t *testing.T, key crypto.Signer, cn string, names ...string) map[string]any {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: cn}, DNSNames: names}, key)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]any{"csr": base64.RawURLEncoding.EncodeToString(der)}
}

// refused asserts the kind of error, and a word of its reason.
func refused(t *testing.T, r *reply, kind acme.Kind, reason string) {
	t.Helper()
	if r.status < 400 || r.text("type") != typePrefix+string(kind) || !strings.Contains(r.text("detail"), reason) || r.header.Get("Content-Type") != "application/problem+json" {
		t.Errorf("answered with %d %s, want %s and %q", r.status, r.body, kind, reason)
	}
}
