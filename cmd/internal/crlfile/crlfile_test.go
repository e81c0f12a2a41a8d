package crlfile

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

const day = 24 * time.Hour

type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// newCA creates a CA that is valid for 100 days. Without a parent, it is a root.
func newCA(t *testing.T, name string, parent *testCA) *testCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ca := &testCA{t, &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: start, NotAfter: start.Add(100 * day),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: parent != nil, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}, key}
	if parent == nil {
		parent = ca
	}
	der, err := x509.CreateCertificate(rand.Reader, ca.cert, parent.cert, key.Public(), parent.key)
	if err == nil {
		ca.cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// crl signs a CRL that is valid for 4 days from start.
func (ca *testCA) crl(number int64, edits ...func(*x509.RevocationList)) []byte {
	l := &x509.RevocationList{Number: big.NewInt(number), ThisUpdate: start, NextUpdate: start.Add(4 * day)}
	for _, edit := range edits {
		edit(l)
	}
	der, err := x509.CreateRevocationList(rand.Reader, l, ca.cert, ca.key)
	if err != nil {
		ca.t.Fatal(err)
	}
	return der
}

func valid(from, to time.Duration) func(*x509.RevocationList) {
	return func(l *x509.RevocationList) { l.ThisUpdate, l.NextUpdate = start.Add(from), start.Add(to) }
}

func revoking(ca *testCA, reason int) func(*x509.RevocationList) {
	return func(l *x509.RevocationList) {
		l.RevokedCertificateEntries = []x509.RevocationListEntry{{SerialNumber: ca.cert.SerialNumber, RevocationTime: start, ReasonCode: reason}}
	}
}

func shard(l *x509.RevocationList) {
	l.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 28}, Critical: true, Value: []byte{0x30, 0}}}
}

func TestMerge(t *testing.T) {
	root := newCA(t, "root", nil)
	a, b := newCA(t, "a", root), newCA(t, "b", root)
	forged, tooDeep := newCA(t, "a", newCA(t, "root", nil)), newCA(t, "deep", a)
	year := valid(0, 395*day)
	root1 := root.crl(1, year)
	type crls = [][]byte
	type cas = []*testCA
	for _, tc := range []struct {
		name              string
		after             time.Duration
		installed, served crls
		required, retired cas
		want              string
		warning, problem  string
	}{
		{name: "first run", served: crls{root1, a.crl(1)}, required: cas{a}, want: "a:1 root:1"},
		{name: "higher number", installed: crls{a.crl(1)}, served: crls{a.crl(2)}, required: cas{a}, want: "a:2", warning: "no CRL of CN=root"},
		{name: "lower number signed later", after: day, installed: crls{a.crl(2)}, served: crls{a.crl(1, valid(day, 5*day))}, required: cas{a}, want: "a:2", warning: "CRL 2 is newer"},
		{name: "each CA by itself", installed: crls{a.crl(2), b.crl(1)}, served: crls{a.crl(1), b.crl(2)}, required: cas{a, b}, want: "a:2 b:2", warning: "is newer"},
		{name: "node lacks a CA", installed: crls{a.crl(1), b.crl(1)}, served: crls{root1, a.crl(2)}, required: cas{a}, want: "a:2 b:1 root:1"},
		{name: "forged CA", installed: crls{a.crl(1)}, served: crls{root1, forged.crl(9)}, required: cas{a, forged}, want: "a:1 root:1", warning: "does not verify"},
		{name: "path too long", served: crls{a.crl(1), tooDeep.crl(1)}, required: cas{a, tooDeep}, want: "a:1", warning: "does not verify"},
		{name: "shard", installed: crls{a.crl(1)}, served: crls{root1, a.crl(2, shard)}, required: cas{a}, want: "a:1 root:1", warning: "partial"},
		{name: "garbage", served: crls{a.crl(1), {1, 2}}, required: cas{a}, want: "a:1", warning: "ignored a CRL"},
		{name: "not valid yet", installed: crls{a.crl(1)}, served: crls{a.crl(2, valid(day, 5*day))}, required: cas{a}, want: "a:1", warning: "clocks"},
		{name: "revoked CA", installed: crls{root1, a.crl(1)}, served: crls{root.crl(2, year, revoking(a, 2)), a.crl(2)}, required: cas{a}, want: "root:2"},
		{name: "revoked CA replayed", installed: crls{root.crl(2, year, revoking(a, 2))}, served: crls{root1, a.crl(9)}, required: cas{a}, want: "root:2", warning: "is newer"},
		{name: "revoking CRL expired", after: 5 * day, installed: crls{root.crl(2, revoking(a, 2))}, served: crls{root1}, retired: cas{a}, want: "root:2", warning: "is newer"},
		{name: "CA on hold", served: crls{root.crl(2, year, revoking(a, reasonHold)), a.crl(2)}, required: cas{a}, want: "a:2 root:2"},
		{name: "missing", served: crls{root1}, required: cas{a}, want: "root:1", problem: "no CRL of CN=a"},
		{name: "no signers", served: crls{root1, a.crl(1)}, want: "root:1", problem: "without that CA's certificate"},
		{name: "near expiry", after: 3*day + time.Hour, served: crls{root1, a.crl(1)}, required: cas{a}, want: "a:1 root:1", problem: "expires at"},
		{name: "expired", after: 5 * day, installed: crls{a.crl(1)}, served: crls{root1}, required: cas{a}, want: "a:1 root:1", problem: "expired at"},
		{name: "long CRL in its last quarter", after: 80 * day, served: crls{root1, a.crl(1, valid(0, 90*day))}, required: cas{a}, want: "a:1 root:1"},
		{name: "external root's CRL expired", after: 5 * day, installed: crls{root.crl(1)}, served: crls{a.crl(1, year)}, required: cas{a}, want: "a:1 root:1", problem: "CN=root expired"},
		{name: "retired CA near expiry", after: 3*day + time.Hour, served: crls{root1, a.crl(1)}, retired: cas{a}, want: "a:1 root:1"},
		{name: "retired CA expired", after: 5 * day, installed: crls{a.crl(1)}, served: crls{root1, a.crl(1)}, retired: cas{a}, want: "root:1"},
		{name: "unknown CA expired", after: 5 * day, installed: crls{a.crl(1)}, served: crls{root1}, want: "root:1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			response := &Response{Source: "node", CRLs: tc.served}
			for _, ca := range slices.Concat(tc.required, tc.retired) {
				response.Signers = append(response.Signers, wire.CRLSigner{Certificate: ca.cert.Raw, Required: slices.Contains(tc.required, ca)})
			}
			result, err := Merge(tc.installed, []*Response{response}, []*x509.Certificate{root.cert}, start.Add(tc.after))
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, l := range result.CRLs {
				got = append(got, fmt.Sprintf("%s:%d", l.Issuer.CommonName, l.Number))
			}
			if got := strings.Join(got, " "); got != tc.want {
				t.Errorf("CRLs = %s, want %s", got, tc.want)
			}
			checkText(t, "warnings", strings.Join(result.Warnings, "\n"), tc.warning)
			checkText(t, "problems", strings.Join(result.Problems, "\n"), tc.problem)
		})
	}
	response := &Response{Source: "node", CRLs: crls{forged.crl(1)}, Signers: []wire.CRLSigner{{Certificate: forged.cert.Raw}}}
	if _, err := Merge(crls{root1}, []*Response{response}, []*x509.Certificate{root.cert}, start); !errors.Is(err, ErrUnverified) {
		t.Errorf("Merge of another PKI's CRLs = %v, want ErrUnverified", err)
	}
}

// A healthy server can respond just before it gets a new CRL. One that stays behind is reported.
func TestMergeWarnsOnlyAboutServerThatStaysBehind(t *testing.T) {
	root := newCA(t, "root", nil)
	older, newer := root.crl(1), root.crl(2)
	responses := []*Response{{Source: "n1", CRLs: [][]byte{older}}, {Source: "n2", CRLs: [][]byte{newer}}}
	for _, tc := range []struct {
		name      string
		installed [][]byte
		warning   string
	}{
		{name: "first run"},
		{name: "new CRL", installed: [][]byte{older}},
		{name: "next run", installed: [][]byte{newer}, warning: "n1: ignored CRL 1 of CN=root, because CRL 2 is newer"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			result, err := Merge(tc.installed, responses, []*x509.Certificate{root.cert}, start)
			if err != nil {
				t.Fatal(err)
			}
			if len(result.CRLs) != 1 || !bytes.Equal(result.CRLs[0].Raw, newer) {
				t.Errorf("got %d CRLs, want only the newer one", len(result.CRLs))
			}
			checkText(t, "warnings", strings.Join(result.Warnings, "\n"), tc.warning)
		})
	}
}

func checkText(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s = %q, want %q", what, got, want)
	}
}

func TestDownload(t *testing.T) {
	crl := newCA(t, "root", nil).crl(1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/crl/tls.pem", "/crl/huge.pem", "/external.pem":
			fmt.Fprintf(w, "%s", (&Result{CRLs: []*x509.RevocationList{{Raw: crl}}}).PEM())
		case "/crl/tls/signers.json":
			fmt.Fprint(w, `{"signers":[{"certificate":"AA==","required":true}]}`)
		case "/crl/huge/signers.json":
			fmt.Fprint(w, strings.Repeat(" ", maxSignersFile+1))
		case "/crl/held.pem":
			http.Error(w, `{"message":"held after a recovery"}`, http.StatusServiceUnavailable)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	_, port, err := net.SplitHostPort(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	d := Downloader{LookupHost: func(context.Context, string) ([]string, error) { return []string{"127.0.0.1", "127.0.0.1"}, nil }}
	for path, want := range map[string]string{
		"/crl/tls.pem":  "1 CRLs, 1 signers, <nil>",
		"/external.pem": "1 CRLs, 0 signers, <nil>",
		"/crl/huge.pem": "larger than 1 MiB",
		"/crl/held.pem": "503 Service Unavailable: held after a recovery",
		"/crl/none.pem": "404",
	} {
		responses := d.Download(t.Context(), []*url.URL{{Scheme: "http", Host: "localhost:" + port, Path: path}})
		if len(responses) != 2 {
			t.Fatalf("%s: got %d responses, want one per address", path, len(responses))
		}
		for _, r := range responses {
			checkText(t, path, fmt.Sprintf("%d CRLs, %d signers, %v", len(r.CRLs), len(r.Signers), r.Err), want)
		}
	}

	// A tunnel gets the host name, which only the proxy may be able to resolve.
	d = Downloader{Direct: true, Tunnel: func(ctx context.Context, network, addr string) (net.Conn, error) {
		checkText(t, "tunnel", addr, "localhost:1")
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}}
	if got := d.Download(t.Context(), []*url.URL{{Scheme: "http", Host: "localhost:1", Path: "/crl/tls.pem"}}); len(got) != 1 || got[0].Err != nil {
		t.Errorf("through a tunnel: got %+v, want one response", got)
	}
}

func TestMergeWhileAURLIsDown(t *testing.T) {
	root, oldRoot := newCA(t, "root", nil), newCA(t, "old root", nil)
	retired, old := newCA(t, "retired", root), newCA(t, "old", oldRoot)
	responses := []*Response{
		{Source: "up", url: new(url.URL), CRLs: [][]byte{root.crl(1, valid(0, 90*day)), retired.crl(1)}, Signers: []wire.CRLSigner{{Certificate: retired.cert.Raw}}},
		{Source: "down", url: new(url.URL), Err: errors.New("404")},
	}
	for _, ca := range []*testCA{old, oldRoot} {
		for after, problem := range map[time.Duration]string{day: "", 4*day - time.Hour: "expires at", 5 * day: "expired at"} {
			result, err := Merge([][]byte{ca.crl(1)}, responses, []*x509.Certificate{root.cert, oldRoot.cert}, start.Add(after))
			if err != nil {
				t.Fatal(err)
			}
			checkText(t, "problems", strings.Join(result.Problems, "\n"), problem)
			retained := slices.ContainsFunc(result.CRLs, func(l *x509.RevocationList) bool { return l.CheckSignatureFrom(ca.cert) == nil })
			if !retained || len(result.Problems) > 1 {
				t.Errorf("%s after %v: retained = %t, problems = %q", ca.cert.Subject, after, retained, result.Problems)
			}
		}
	}
}

func TestVersion1CRLIsReported(t *testing.T) {
	root := newCA(t, "root", nil)
	current := root.crl(1, func(*x509.RevocationList) {})
	version1 := bytes.Replace(current, []byte{2, 1, 1}, []byte{2, 1, 0}, 1) // the first INTEGER is the version
	roots := []*x509.Certificate{root.cert}
	if _, err := Merge(nil, []*Response{{Source: "a", CRLs: [][]byte{version1}}}, roots, start); err == nil || !strings.Contains(err.Error(), "crlnumber") {
		t.Errorf("alone: %v", err)
	}
	r, err := Merge(nil, []*Response{{Source: "a", CRLs: [][]byte{current, version1}}}, roots, start)
	if err != nil || len(r.CRLs) != 1 || len(r.Problems) != 1 || !strings.Contains(r.Problems[0], "crlnumber") {
		t.Errorf("beside a valid CRL: %+v, %v", r, err)
	}
}
