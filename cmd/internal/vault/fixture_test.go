package vault

import (
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cmd/internal/inproc/inproctest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/public"
)

// The tokens of the principals app, which may use every key, and tenant, which may use none.
const (
	appToken    = "chy_0000000000000001_secretsecretsecret"
	tenantToken = "chy_0000000000000002_secretsecretsecret"
)

// A fixture is a Handler in front of the real API and public handlers of a node in memory.
type fixture struct {
	*pkitest.PKI
	handler *Handler
	journal *inproctest.Journal
	ready   error
	inner   []*http.Request // what the last request sent to the API
	log     strings.Builder
}

// newFixture returns a fixture with the SSH role ops.
func newFixture(t testing.TB) *fixture {
	f := newFixtureWithoutRoles(t, command.MaxFormat)
	f.Ledger.Must(t, &command.SetProfile{Name: "ops", Terms: sshLoginTerms(compose.SSHExtensions()...)})
	return f
}

func newFixtureWithoutRoles(t testing.TB, format uint64) *fixture {
	f := &fixture{PKI: pkitest.NewPKIWithFormat(t, format, 1), journal: new(inproctest.Journal)}
	l, logger := f.Ledger, slog.New(slog.NewTextHandler(&f.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	clock := l.Clock().Now
	inner := inproctest.NewAPI(t, f.PKI, f.journal, logger)
	f.handler = New(Config{Ledger: l, Logins: inproctest.NewVaultLogins(l), Clock: clock, Logger: logger, Deprecated: new(deprecated.Log),
		Public: public.New(public.Config{Ledger: l, Clock: clock, Logger: logger, Ready: func(string) error { return f.ready }}),
		API: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			f.inner = append(f.inner, r)
			inner.ServeHTTP(w, r)
		})})

	check(t, f.handler.Logins.CreateSecret(t.Context())) // as a leader does when a mount exists
	inproctest.AddSigner(t, f.PKI, "app", appToken, "*")
	inproctest.AddSigner(t, f.PKI, "tenant", tenantToken, "tenant-*")
	f.addProfile(t, "root-web-server", "P-256")
	f.addKey(t, "release", lifecycle.ForArtifact, lifecycle.ES256)
	f.addKey(t, "people", lifecycle.ForSSH, lifecycle.EdDSA)
	f.mount(t, "pki=root", "shop/pki=root", "ssh=people", "transit=*", "rel=rel*")
	return f
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (f *fixture) mount(t testing.TB, mounts ...string) {
	s := f.Ledger.View().Cluster().Settings
	s.VaultMounts = mounts
	f.Ledger.Must(t, &command.SetSettings{Settings: s})
}

func (f *fixture) addProfile(t testing.TB, name string, keys ...string) {
	terms := pki.Builtin("server").Terms
	terms.Keys, terms.CommonName, terms.DefaultValidity, terms.MaxValidity = keys, "request", lifecycle.Hour, 2*lifecycle.Hour
	terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"**.corp.test"}, IPs: []string{"127.0.0.0/8"}, URIs: []string{"spiffe://corp.test/*"}}}
	f.Ledger.Must(t, &command.SetProfile{Name: name, Terms: terms})
}

func (f *fixture) addKey(t testing.TB, name lifecycle.KeyID, purpose lifecycle.Purpose, alg lifecycle.Algorithm) {
	c := &command.CreateKey{Name: name, Purpose: purpose, Alg: alg, Custody: lifecycle.Singleton, Node: f.Nodes[0], Owner: "platform", Reason: "test",
		Policy: lifecycle.DefaultPolicy(purpose, alg), Instances: []command.Intent{{Node: f.Nodes[0], CKAID: ledgertest.CKAID(string(name))}}}
	if alg.IsRSA() {
		c.Bits = lifecycle.MinRSABits
	}
	f.Ledger.Must(t, c)
	o, err := f.Store.Generate(t.Context(), hsm.Spec{ID: hsm.ObjectID(c.Instances[0].CKAID), Alg: alg, Bits: c.Bits})
	check(t, err)
	kid, err := publish.Thumbprint(o.SPKI)
	check(t, err)
	f.Ledger.Must(t, &command.BindInstance{Key: name, Version: 1, Node: f.Nodes[0], CKAID: c.Instances[0].CKAID, SPKI: o.SPKI, KID: kid, Driver: "soft"})
	f.Ledger.Must(t, &command.ActivateVersion{Key: name, Version: 1})
}

// A reply is a response, and the connection's write deadline.
type reply struct {
	*httptest.ResponseRecorder
	deadline time.Time

	Data     map[string]any
	Auth     auth
	Warnings []string
	Errors   []string
}

func (r *reply) SetWriteDeadline(t time.Time) error { r.deadline = t; return nil }

func (r *reply) text(field string) string {
	s, _ := r.Data[field].(string)
	return s
}

// newRequest takes the method and the path below /v1/.
func newRequest(token, request, body string) *http.Request {
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, "/v1/"+path, strings.NewReader(body))
	r.TLS, r.RemoteAddr = new(tls.ConnectionState), "127.0.0.9:1234"
	r.Header.Set("X-Vault-Token", token)
	return r
}

func (f *fixture) serve(r *http.Request) *reply {
	f.inner = nil
	w := &reply{ResponseRecorder: httptest.NewRecorder()}
	f.handler.ServeHTTP(w, r)
	_ = json.Unmarshal(w.Body.Bytes(), &struct{ Data, Auth, Warnings, Errors any }{&w.Data, &w.Auth, &w.Warnings, &w.Errors}) // some responses are not JSON
	return w
}

// expect sends a request, and requires the status.
func (f *fixture) expect(t *testing.T, status int, token, request, body string) *reply {
	t.Helper()
	r := f.serve(newRequest(token, request, body))
	if r.Code != status || status >= http.StatusBadRequest && len(r.Errors) != 1 {
		t.Fatalf("%s %.200s: got %d %s, want %d", request, body, r.Code, r.Body, status)
	}
	return r
}

func (f *fixture) ok(t *testing.T, request, body string) *reply {
	t.Helper()
	return f.expect(t, http.StatusOK, appToken, request, body)
}

// signingRequests returns a valid body for each route that signs.
func signingRequests(t testing.TB) map[string]string {
	key, err := new(call).generateKey(cheapKeyType, false)
	check(t, err)
	public, err := ssh.NewPublicKey(pkitest.Key(t).Public())
	check(t, err)
	return map[string]string{
		"POST pki/sign/web_server":  `{"common_name":"a.corp.test","csr":` + strconv.Quote(key.csr) + `}`,
		"POST pki/issue/web_server": `{"common_name":"a.corp.test"}`,
		"POST ssh/sign/ops":         `{"valid_principals":"app","public_key":` + strconv.Quote(string(ssh.MarshalAuthorizedKey(public))) + `}`,
		"POST transit/sign/release": `{"input":"aGk="}`,
	}
}
