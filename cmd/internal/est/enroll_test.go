package est

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/api"
)

func commonNameCSR(t testing.TB, name string) []byte {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, pkitest.Key(t))
	check(t, err)
	return der
}

func TestEnrollmentWithoutValidTokenRenews(t *testing.T) {
	f := newFixture(t)
	old := f.enroll(t, "root.devices")
	f.Ledger.Must(t, &command.RevokeToken{ID: routerToken[4:20]})
	for _, token := range []string{"", "wrong", routerToken} {
		for _, csr := range [][]byte{newCSR(t), newCSR(t, old.DNSNames...), commonNameCSR(t, "B.corp.test.")} {
			next := f.serve(t, post("simpleenroll", token, csr, old)).certificates(t)[0]
			if !slices.Equal(next.DNSNames, old.DNSNames) || !bytes.Contains(csr, next.RawSubjectPublicKeyInfo) {
				t.Errorf("the successor has the wrong key, or the wrong names %v", next.DNSNames)
			}
			old = next
		}
	}
}

func TestValidTokenEnrollsDespiteCertificate(t *testing.T) {
	f := newFixture(t)
	old := f.enroll(t, "root.devices")
	got := f.serve(t, post("simpleenroll", routerToken, commonNameCSR(t, "c.corp.test"), old)).certificates(t)[0]
	if !slices.Equal(got.DNSNames, []string{"c.corp.test"}) {
		t.Errorf("got the names %v", got.DNSNames)
	}
}

func TestRefusedRenewalGetsChallenge(t *testing.T) {
	type request struct {
		label  string
		csr    []byte
		cert   *x509.Certificate
		origin []string
	}
	for cause, change := range map[string]func(*fixture, *request){
		"alternative names differ":    func(_ *fixture, r *request) { r.csr = newCSR(t, "c.corp.test") },
		"common name \"c.corp.test\"": func(_ *fixture, r *request) { r.csr = commonNameCSR(t, "c.corp.test") },
		"is not from":                 func(_ *fixture, r *request) { r.label = "root.unstored" },
		"web pages":                   func(_ *fixture, r *request) { r.origin = []string{"null"} },
		"no record":                   func(f *fixture, r *request) { r.cert = f.enroll(t, "root.unstored") },
		"differs": func(_ *fixture, r *request) {
			serial := r.cert.SerialNumber
			r.cert = pkitest.Root(t, "factory").Issue(t, "a.corp.test", func(c *x509.Certificate) { c.SerialNumber = serial }).Cert
		},
		"was revoked at": func(f *fixture, r *request) {
			f.Revoke(lifecycle.Serial(r.cert.SerialNumber.Bytes()), lifecycle.Unspecified)
		},
		"router": func(f *fixture, _ *request) { f.Ledger.Must(t, &command.RevokePrincipal{Name: "router"}) },
		"requires a valid credential": func(f *fixture, _ *request) {
			f.Ledger.Must(t, &command.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromToken.Of(routerToken[4:20])}})
		},
	} {
		f := newFixture(t)
		in := request{label: "root.devices", csr: newCSR(t), cert: f.enroll(t, "root.devices")}
		change(f, &in)
		if f.Ledger.View().Token(routerToken[4:20]).RevokedAt == 0 {
			f.Ledger.Must(t, &command.RevokeToken{ID: routerToken[4:20]})
		}
		for _, token := range []string{"", routerToken} {
			r := post(in.label+"/simpleenroll", token, in.csr, in.cert)
			r.Header["Origin"] = in.origin
			want := http.StatusUnauthorized
			if token != "" && in.origin != nil { // refused before the token is checked
				want = http.StatusForbidden
			}
			if got := f.serve(t, r); got.Code != want || !strings.Contains(got.Body.String(), cause) {
				t.Errorf("with a token = %t: got %d %s, want %d with %q", token != "", got.Code, got.Body, want, cause)
			}
		}
	}
}

func TestFailedLoginsDoNotLockOutDevice(t *testing.T) {
	f := newFixture(t, func(c *api.Config) { c.Limits.Failures = transport.Rate{PerSecond: 1e-6, Burst: 1} })
	old, csr := f.enroll(t, "root.devices"), newCSR(t, "a.corp.test", "b.corp.test")
	factory := pkitest.Root(t, "factory").Issue(t, "a.corp.test", func(c *x509.Certificate) { c.SerialNumber = old.SerialNumber }).Cert
	for i, step := range []struct {
		token string
		cert  *x509.Certificate
		want  int
	}{
		{"expired", old, http.StatusOK},
		{"expired", old, http.StatusOK},
		{"wrong", factory, http.StatusUnauthorized}, // the first failure that counts
		{"wrong", factory, http.StatusTooManyRequests},
		{"wrong", f.Root.Cert, http.StatusTooManyRequests},
		{"expired", old, http.StatusOK},
		{"", factory, http.StatusUnauthorized},
		{routerToken, factory, http.StatusOK},
	} {
		if got := f.serve(t, post("simpleenroll", step.token, csr, step.cert)); got.Code != step.want {
			t.Errorf("step %d: got %d %s, want %d", i, got.Code, got.Body, step.want)
		}
	}
}

// A limit on a valid token must not turn the enrollment into a renewal.
func TestRateLimitedTokenDoesNotRenew(t *testing.T) {
	f := newFixture(t, func(c *api.Config) { c.Limits.PerPrincipal = transport.Rate{PerSecond: 1e-6, Burst: 1} })
	old := f.enroll(t, "root.devices")
	if got := f.serve(t, post("simpleenroll", routerToken, newCSR(t), old)); got.Code != http.StatusTooManyRequests {
		t.Errorf("got %d %s", got.Code, got.Body)
	}
}
