package est

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/inproc/inproctest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// The tokens of the principals router, which may use every issuer, and tenant, which may use none.
const (
	routerToken = "chy_0000000000000001_secretsecretsecret"
	tenantToken = "chy_0000000000000002_secretsecretsecret"
)

// A fixture is a Handler in front of the real API of a node in memory.
type fixture struct {
	*pkitest.PKI
	handler *Handler
	journal inproctest.Journal
	inner   []*http.Request // what the last request sent to the API
	log     strings.Builder
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newFixture(t testing.TB, configure ...func(*api.Config)) *fixture {
	f := &fixture{PKI: pkitest.NewPKI(t, 2)}
	logger := slog.New(slog.NewTextHandler(&f.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	inner := inproctest.NewAPI(t, f.PKI, &f.journal, logger, configure...)
	labels, err := ParseLabels([]string{"root.devices", "root.unstored", "root.sub", "root.missing", "missing.devices", "corp.devices", "root.server"})
	check(t, err)
	f.handler = New(Config{Labels: labels, Ledger: f.Ledger, Clock: f.Ledger.Clock().Now, Logger: logger,
		API: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			f.inner = append(f.inner, r)
			inner.ServeHTTP(w, r)
		})})
	inproctest.AddSigner(t, f.PKI, "router", routerToken, "*")
	inproctest.AddSigner(t, f.PKI, "tenant", tenantToken, "tenant-*")
	terms := pki.Builtin("server").Terms
	terms.DefaultValidity, terms.MaxValidity = lifecycle.Hour, lifecycle.Hour
	terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"*.corp.test"}}}
	f.Ledger.Must(t, &command.SetProfile{Name: "devices", Terms: terms})
	terms.Store = new(false)
	f.Ledger.Must(t, &command.SetProfile{Name: "unstored", Terms: terms})
	return f
}

func newCSR(t testing.TB, names ...string) []byte {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, pkitest.Key(t))
	check(t, err)
	return der
}

func csrPEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
}

func get(path string) *http.Request { return httptest.NewRequest(http.MethodGet, pathPrefix+path, nil) }

func post(path, token string, body []byte, peer ...*x509.Certificate) *http.Request {
	r := httptest.NewRequest(http.MethodPost, pathPrefix+path, bytes.NewReader(body))
	r.TLS, r.RemoteAddr = &tls.ConnectionState{PeerCertificates: peer}, "127.0.0.9:1234"
	r.Header.Set("Content-Type", typePKCS10)
	r.SetBasicAuth("ignored", token)
	return r
}

func withHeader(r *http.Request, name, value string) *http.Request {
	r.Header.Set(name, value)
	return r
}

// A reply is a response, and the connection's write deadline.
type reply struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (r *reply) SetWriteDeadline(t time.Time) error { r.deadline = t; return nil }

func (r *reply) certificates(t testing.TB) []*x509.Certificate {
	t.Helper()
	if r.Code != http.StatusOK {
		t.Fatalf("got %d %s", r.Code, r.Body)
	}
	der, err := base64.StdEncoding.DecodeString(r.Body.String())
	check(t, err)
	certs, err := userinput.Certificates("the response", der)
	check(t, err)
	return certs
}

// serve also checks what holds for every response.
func (f *fixture) serve(t testing.TB, r *http.Request) *reply {
	t.Helper()
	f.inner = nil
	w := &reply{ResponseRecorder: httptest.NewRecorder()}
	f.handler.ServeHTTP(w, r)
	if w.Code >= http.StatusBadRequest && strings.Count(w.Body.String(), "\n") != 1 {
		t.Errorf("the error is not one line: %q", w.Body)
	}
	// libest finds the challenge only in this spelling, which Header.Get does not look for.
	sent := map[string][]string(w.Header())
	if challenge := strings.Join(sent["WWW-Authenticate"], ","); strings.HasPrefix(challenge, "Basic ") != (w.Code == http.StatusUnauthorized) {
		t.Errorf("status %d has the challenge %q", w.Code, challenge)
	}
	for _, token := range []string{routerToken, tenantToken} {
		basic := base64.StdEncoding.EncodeToString([]byte("ignored:" + token))
		if log := f.log.String(); strings.Contains(log, token) || strings.Contains(log, basic) {
			t.Error("the log contains the password")
		}
	}
	return w
}

func (f *fixture) enroll(t testing.TB, label string) *x509.Certificate {
	t.Helper()
	return f.serve(t, post(label+"/simpleenroll", routerToken, newCSR(t, "a.corp.test", "b.corp.test"))).certificates(t)[0]
}

func TestEncodings(t *testing.T) {
	f, der := newFixture(t), newCSR(t, "a.corp.test")
	text := base64.StdEncoding.EncodeToString(der)
	bodies := [][]byte{der, []byte(text[:9] + " \t\r\n" + text[9:])}
	for _, plain := range []string{text, string(csrPEM(der))} {
		marked := "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n")
		bodies = append(bodies, []byte(plain), []byte(marked))
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			wide, err := binary.Append(nil, order, utf16.Encode([]rune(marked)))
			check(t, err)
			bodies = append(bodies, wide)
		}
	}
	for _, body := range bodies {
		for agent, wantBreaks := range map[string]bool{"": false, "curl": true} {
			got := f.serve(t, withHeader(post("simpleenroll", routerToken, body), "User-Agent", agent))
			certs := got.certificates(t)
			check(t, certs[0].CheckSignatureFrom(f.Root.Cert))
			if len(certs) != 1 || strings.Contains(got.Body.String(), "\n") != wantBreaks {
				t.Errorf("User-Agent %q: got %d certificates in %q", agent, len(certs), got.Body)
			}
		}
	}
}

func TestRenewalKeepsNames(t *testing.T) {
	f := newFixture(t)
	old := f.enroll(t, "root.devices")
	for _, csr := range [][]byte{newCSR(t), newCSR(t, "B.corp.test", "a.corp.test.")} {
		next := f.serve(t, post("simplereenroll", "", csr, old)).certificates(t)[0]
		if !slices.Equal(next.DNSNames, old.DNSNames) || !bytes.Contains(csr, next.RawSubjectPublicKeyInfo) {
			t.Errorf("the successor has the wrong key, or the wrong names %v", next.DNSNames)
		}
		old = next
	}
}

// A CA with name constraints adds such a DNS name to a request that has none.
func TestRenewalMayOmitExtendedCommonName(t *testing.T) {
	f := newFixture(t)
	terms := pki.Builtin("server").Terms
	terms.DefaultValidity, terms.MaxValidity, terms.CommonName = lifecycle.Hour, lifecycle.Hour, "request"
	terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"*.corp.test"}, IPs: []string{"127.0.0.0/8"}}}
	f.Ledger.Must(t, &command.SetProfile{Name: "devices", Terms: terms})
	csr := func(names ...string) []byte {
		template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: "router"}, DNSNames: names, IPAddresses: []net.IP{{127, 0, 0, 9}}}
		der, err := x509.CreateCertificateRequest(rand.Reader, template, pkitest.Key(t))
		check(t, err)
		return der
	}
	for name, status := range map[string]int{"router.corp.test": http.StatusOK, "router2.corp.test": http.StatusBadRequest} {
		old := f.serve(t, post("simpleenroll", routerToken, csr(name))).certificates(t)[0]
		if got := f.serve(t, post("simplereenroll", "", csr(), old)); got.Code != status {
			t.Errorf("without %s: got %d %s, want %d", name, got.Code, got.Body, status)
		}
	}
}

func TestNodeWithoutKeyDoesNotRelayRenewal(t *testing.T) {
	f := newFixture(t)
	old := f.enroll(t, "root.devices")
	f.Ledger = ledgertest.New(t, ledgertest.WithNode(f.Nodes[1]), ledgertest.WithState(f.Ledger.Rows()), ledgertest.WithClock(f.Ledger.Clock()))
	second := inproctest.NewAPI(t, f.PKI, &f.journal, f.handler.Logger)
	var wouldRelay bool
	f.handler.API = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		second.ServeHTTP(w, r)
		wouldRelay = w.Header().Get(wire.HeaderSigners) != "" // without a transport, the API lists the nodes instead
	})
	for path, want := range map[string]bool{"simpleenroll": true, "simplereenroll": false} {
		got := f.serve(t, post(path, routerToken, newCSR(t, old.DNSNames...), old))
		if got.Code != http.StatusServiceUnavailable || got.Header().Get("Retry-After") == "" || wouldRelay != want {
			t.Errorf("%s: would relay = %t, got %d %v %s", path, wouldRelay, got.Code, got.Header(), got.Body)
		}
	}
	for _, token := range []string{"", "wrong"} {
		if got := f.serve(t, post("simpleenroll", token, newCSR(t), old)); got.Code != http.StatusServiceUnavailable || wouldRelay {
			t.Errorf("simpleenroll with token %q: would relay = %t, got %d %s", token, wouldRelay, got.Code, got.Body)
		}
	}
}

func TestLabelWaitsForSharedVersion(t *testing.T) {
	f := newFixture(t)
	rotate := &command.PrepareVersion{Key: "corp", Version: 2, Sharing: &command.Sharing{Provenance: lifecycle.Dealt}}
	for _, node := range f.Nodes {
		rotate.Instances = append(rotate.Instances, command.Intent{Node: node, CKAID: ledgertest.CKAID("shared" + string(node))})
	}
	f.Ledger.Must(t, rotate)
	ca := pkitest.Root(t, "shared")
	deal := &command.DealKey{Key: "corp", Version: 2, Dealer: f.Nodes[0], SPKI: ca.Cert.RawSubjectPublicKeyInfo, KID: ca.KID}
	for _, transfer := range f.Ledger.View().OpenTransfers("corp", 2) {
		f.Ledger.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
		deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
	}
	f.Ledger.Must(t, deal)
	f.Ledger.Must(t, &command.BindInstance{Key: "corp", Version: 2, Node: f.Nodes[0], CKAID: rotate.Instances[0].CKAID, SPKI: deal.SPKI, KID: deal.KID, Driver: "soft"})
	if got := f.serve(t, get("corp.devices/cacerts")); got.Code != http.StatusNotFound || !strings.Contains(f.log.String(), "finish the rotation") {
		t.Errorf("got %d %s\n%s", got.Code, got.Body, &f.log)
	}
}

func TestRefusals(t *testing.T) {
	f, csr := newFixture(t), newCSR(t, "a.corp.test", "b.corp.test")
	old := f.enroll(t, "root.devices")
	sameSerial := pkitest.Root(t, "other").Issue(t, "a.corp.test", func(c *x509.Certificate) { c.SerialNumber = old.SerialNumber }).Cert
	for _, c := range []struct {
		name   string
		r      *http.Request
		status int
		text   string
	}{
		{"unknown operation", post("serverkeygen", routerToken, csr), 404, "unknown"},
		{"unlisted label", post("root.client/simpleenroll", routerToken, csr), 404, "unknown"},
		{"wrong method", get("simpleenroll"), 405, "POST"},
		{"no credential", post("simpleenroll", "", csr), 401, "password"},
		{"wrong token", post("simpleenroll", "wrong", csr), 401, "token"},
		{"no role, despite a certificate", post("simpleenroll", tenantToken, csr, old), 403, "tenant"},
		{"empty body", post("simpleenroll", routerToken, nil), 400, "the body is empty"},
		{"blank body", post("simplereenroll", "", []byte("\ufeff\r\n"), old), 400, "the body is empty"},
		{"certificate as the body", post("simpleenroll", routerToken, old.Raw), 400, "but a certificate"},
		{"private key", post("simpleenroll", routerToken, slices.Concat(csrPEM(csr), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("key")}))), 400, "private key"},
		{"no role", post("simpleenroll", tenantToken, csr), 403, "tenant"},
		{"name outside the profile", post("simpleenroll", routerToken, newCSR(t, "a.test")), 403, "a.test"},
		{"no CSR", post("simpleenroll", routerToken, []byte("hello")), 400, "request"},
		{"large body", post("simpleenroll", routerToken, make([]byte, maxBodyBytes+1)), 413, "exceeds"},
		{"token instead of a certificate", post("simplereenroll", routerToken, csr), 401, "handshake"},
		{"same serial number", post("simplereenroll", "", csr, sameSerial), 403, "differs"},
		{"another profile", post("root.unstored/simplereenroll", "", csr, old), 403, "is not from"},
		{"another issuer", post("root.server/simplereenroll", "", csr, f.Issue(0, "a.corp.test").Cert), 403, "is not from"},
		{"other names", post("simplereenroll", "", newCSR(t, "a.corp.test", "c.corp.test"), old), 400, "names"},
		{"fewer names", post("simplereenroll", "", newCSR(t, "a.corp.test"), old), 400, "names"},
		{"unstored", post("root.unstored/simplereenroll", "", csr, f.enroll(t, "root.unstored")), 403, "store = false"},
		{"web page", withHeader(post("simplereenroll", "", csr, old), "Origin", "null"), 403, "web pages"},
		{"form", withHeader(post("simplereenroll", "", csr, old), "Content-Type", "text/plain"), 415, typePKCS10},
	} {
		if got := f.serve(t, c.r); got.Code != c.status || !strings.Contains(got.Body.String(), c.text) {
			t.Errorf("%s: got %d %s, want %d with %q", c.name, got.Code, got.Body, c.status, c.text)
		}
	}
}

func TestErrorsHaveNoCLIAdvice(t *testing.T) {
	f, csr := newFixture(t), newCSR(t, "a.corp.test", "b.corp.test")
	expect := func(r *http.Request, pattern string) {
		t.Helper()
		got := f.serve(t, r).Body.String()
		if !regexp.MustCompile(pattern).MatchString(got) || strings.Contains(got, "chancery ") || strings.Contains(got, "--") {
			t.Errorf("got %q, want %q without commands or flags", got, pattern)
		}
	}
	old, revoked := f.enroll(t, "root.devices"), f.enroll(t, "root.devices")
	f.Revoke(lifecycle.Serial(revoked.SerialNumber.Bytes()), lifecycle.Unspecified)
	expect(post("simplereenroll", "", csr, revoked), "was revoked.*enroll again with a token")
	expect(post("simplereenroll", "", []byte("hello"), old), "correct the request")
	expect(post("simpleenroll", routerToken, newCSR(t)), "needs at least one name")
	expect(post("simpleenroll", routerToken, newCSR(t, "127.0.0.9")), "ends in a number")

	terms := pki.Builtin("server").Terms
	terms.DefaultValidity, terms.MaxValidity = lifecycle.Hour, lifecycle.Hour
	terms.Names = []lifecycle.NameRule{{Requester: "tenant", DNS: []string{"*.corp.test"}}}
	f.Ledger.Must(t, &command.SetProfile{Name: "unstored", Terms: terms})
	expect(post("root.unstored/simpleenroll", routerToken, csr), "has no rule.*operator")

	f.Ledger.Must(t, &command.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromToken.Of(routerToken[4:20])}})
	expect(post("simplereenroll", "", csr, old), "requires a valid credential.*enroll again with a token")
}

func TestUnusableLabelIsLoggedOnce(t *testing.T) {
	f := newFixture(t)
	terms := lifecycle.ProfileTerms{Keys: []string{"P-256"}, DefaultValidity: lifecycle.Hour, MaxValidity: lifecycle.Hour}
	check(t, json.Unmarshal([]byte(`{"usage":["keyCertSign"],"subject":["CN=sub"],"ca":{},"names":[{"requester":"*"}]}`), &terms))
	f.Ledger.Must(t, &command.SetProfile{Name: "sub", Terms: terms})
	for label, cause := range map[string]string{"missing.devices": "no issuer", "root.missing": "no profile", "root.sub": "for CA", "corp.devices": "custody shared"} {
		for range 2 {
			if got := f.serve(t, get(label+"/cacerts")); got.Code != http.StatusNotFound || strings.Count(f.log.String(), cause) != 1 {
				t.Errorf("%s: got %d %s\n%s", label, got.Code, got.Body, &f.log)
			}
		}
	}
}

func TestCACertsOmitRevokedChains(t *testing.T) {
	for key, status := range map[lifecycle.KeyID]int{"corp": http.StatusOK, "root": http.StatusNotFound} {
		f := newFixture(t)
		chain := func() [][]byte {
			v := f.Ledger.View()
			return trustedChain(v, v.CACerts("corp")[0], f.Ledger.Clock().At())
		}
		if got := chain(); len(got) != 2 || !bytes.Equal(got[1], f.Root.Cert.Raw) {
			t.Errorf("got %d certificates, want the CA and its root", len(got))
		}
		f.Ledger.Must(t, &command.Revoke{Key: key, Reason: lifecycle.KeyCompromise})
		if got := f.serve(t, get("cacerts")); got.Code != status || chain() != nil {
			t.Errorf("after revoking %s: got status %d for root, and %d certificates for corp", key, got.Code, len(chain()))
		}
	}
}

// TestNothingIsReleasedAfterFence holds each signing route between its admission and its release, and
// ends its permission. The test of that name in authority/issuing covers every such command.
func TestNothingIsReleasedAfterFence(t *testing.T) {
	for _, path := range []string{"simpleenroll", "root.unstored/simpleenroll", "simplereenroll"} {
		for name, fence := range map[string]func(*fixture, *x509.Certificate){
			"principal": func(f *fixture, _ *x509.Certificate) { f.Ledger.Must(t, &command.RevokePrincipal{Name: "router"}) },
			"issuer": func(f *fixture, _ *x509.Certificate) {
				f.Ledger.Must(t, &command.Revoke{Key: "root", Reason: lifecycle.KeyCompromise})
			},
			"credential": func(f *fixture, old *x509.Certificate) {
				if path == "simplereenroll" {
					f.Revoke(lifecycle.Serial(old.SerialNumber.Bytes()), lifecycle.Unspecified)
				} else {
					f.Ledger.Must(t, &command.RevokeToken{ID: routerToken[4:20]})
				}
			},
		} {
			f, held := newFixture(t), false
			old := f.enroll(t, "root.devices")
			f.journal.OnIntent = func() {
				held, f.journal.OnIntent = true, nil
				fence(f, old)
			}
			if got := f.serve(t, post(path, routerToken, newCSR(t, old.DNSNames...), old)); !held || got.Code/100 != 4 {
				t.Errorf("%s after revoking the %s: held = %t, got %d %s", path, name, held, got.Code, got.Body)
			}
		}
	}
}

func TestUnstoredCertificateHasWriteDeadline(t *testing.T) {
	if got := newFixture(t).serve(t, post("root.unstored/simpleenroll", routerToken, newCSR(t, "a.corp.test"))); got.deadline.IsZero() {
		t.Error("the age limit does not reach the caller's connection")
	}
}

// Only a request that fails without a valid token may bypass the queues for anonymous work.
func TestAnonymousRoutesAreBounded(t *testing.T) {
	f := newFixture(t)
	for _, rt := range routes {
		for _, token := range []string{"", "wrong"} {
			r := post(rt.operation, token, nil, f.Root.Cert)
			r.Method = rt.method
			want := rt.operation == "simpleenroll" && token != ""
			if got := f.handler.Authenticates(r); got != want {
				t.Errorf("%s with token %q: bypasses the queues = %t", rt.operation, token, got)
			}
		}
	}
}

func FuzzRequest(f *testing.F) {
	node := newFixture(f)
	old, csr := node.enroll(f, "root.devices"), newCSR(f, "a.corp.test", "b.corp.test")
	for _, rt := range routes {
		f.Add(rt.method, rt.operation, routerToken, csr)
		f.Add(rt.method, "root.devices/"+rt.operation, "eyJ.a.b\n", base64.StdEncoding.AppendEncode(nil, csr))
		f.Add(rt.method, "..%2F../"+rt.operation, "", []byte("-----BEGIN "))
	}
	reachable := regexp.MustCompile(`^/v1/(issuers/root/certificates|certificates/[0-9a-f]{40}/renew)$`)
	f.Fuzz(func(t *testing.T, method, path, token string, body []byte) {
		target, err := url.ParseRequestURI(pathPrefix + path)
		if err != nil {
			t.Skip("net/http rejects the path")
		}
		r := post("", token, body, old)
		r.Method, r.URL = method, target
		node.log.Reset()
		if got := node.serve(t, r); got.Code >= http.StatusInternalServerError {
			t.Errorf("got %d %s\n%s", got.Code, got.Body, &node.log)
		}
		for _, inner := range node.inner {
			if !reachable.MatchString(inner.URL.Path) || inner.TLS != nil {
				t.Errorf("it reached %s with the TLS state %v", inner.URL.Path, inner.TLS)
			}
		}
	})
}
