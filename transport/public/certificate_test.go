package public

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// quarter is the public listener of the PKI's first node, which signs its lists.
type quarter struct {
	*site
	*pkitest.PKI
	maker *crl.Maker
}

func settle(t *testing.T) *quarter { return settleIn(t, pkitest.NewPKI(t, 2)) }

func settleIn(t *testing.T, p *pkitest.PKI) *quarter {
	store, err := crl.OpenStore(t.TempDir(), func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) })
	if err != nil {
		t.Fatal(err)
	}
	keys := map[string]*pkitest.CA{p.Root.KID: p.Root, p.Corp[0].KID: p.Corp[0]}
	maker := crl.NewMaker(crl.Config{Ledger: p.Ledger, Store: store, Clock: p.Ledger.Clock().Now, Logger: slog.New(slog.DiscardHandler),
		Sign: func(ctx context.Context, ca *lifecycle.CACert, c *command.AllocateCRL, tbs []byte) ([]byte, error) {
			if c != nil { // a list under a former name follows from one that was announced
				if _, err := p.Ledger.Propose(ctx, p.Ledger.Command(c)); err != nil {
					return nil, err
				}
			}
			return keys[ca.KID].SignMessage(t, tbs), nil
		},
		Fetch: func(context.Context, lifecycle.NodeID, string, uint64) ([]byte, error) {
			return nil, errors.New("the other node is not there")
		}})
	maker.RunDue(t.Context())
	c := Config{Node: "n1", Ledger: p.Ledger, Clock: p.Ledger.Clock().Now, PublicURL: "https://n1.test:7601", Metrics: prometheus.NewRegistry(), CRLs: store}
	return &quarter{site: &site{t: t, ledger: p.Ledger, config: c, public: New(c)}, PKI: p, maker: maker}
}

func TestIssuerFiles(t *testing.T) {
	q := settle(t)
	w := q.ask(http.MethodGet, "/issuers/corp/"+q.Corp[1].KID+".crt")
	if w.Code != 200 || !bytes.Equal(w.Body.Bytes(), q.Corp[1].Cert.Raw) || w.Header().Get("Content-Type") != wire.TypeCertificate {
		t.Errorf("%d %v", w.Code, w.Header())
	}
	count := func(path string) int {
		return strings.Count(q.ask(http.MethodGet, path).Body.String(), "BEGIN CERTIFICATE")
	}
	if n := count("/issuers/corp/chain.pem"); n != 2 {
		t.Errorf("%d certificates in the chain", n)
	}
	w = q.ask(http.MethodGet, "/roots.pem")
	if block, _ := pem.Decode(w.Body.Bytes()); block == nil || !bytes.Equal(block.Bytes, q.Root.Cert.Raw) {
		t.Errorf("roots: %d %s", w.Code, w.Body)
	}
	for _, path := range []string{"/issuers/nobody/chain.pem", "/issuers/corp/x.crt", "/issuers/root/" + q.Corp[0].KID + ".crt", "/issuers/corp/" + q.Corp[0].KID} {
		q.refused(q.ask(http.MethodGet, path), wire.NotFound)
	}
	// What a verifier will trust for where it came from needs TLS; what is signed does not.
	plain := func(path string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.RemoteAddr = "192.0.2.1:1234"
		return q.serve(r)
	}
	q.refused(plain("/roots.pem"), wire.NeedsTLS)
	q.refused(plain("/issuers/root/chain.pem"), wire.NeedsTLS)
	for _, path := range []string{"/issuers/corp/chain.pem", "/issuers/root/" + q.Root.KID + ".crt", "/crl/corp.pem"} { // AIA of an issuer points to the second
		if w := plain(path); w.Code != 200 {
			t.Errorf("%s over plain HTTP: %d", path, w.Code)
		}
	}
	q.Ledger.Must(t, &command.Revoke{Key: pkitest.CorpName, Node: q.Nodes[1], Reason: lifecycle.KeyCompromise})
	if n := count("/issuers/corp/chain.pem"); n != 1 {
		t.Errorf("%d certificates after one was compromised", n)
	}
}

func TestCRLFiles(t *testing.T) {
	q := settle(t)
	path := crl.Path(pkitest.CorpName, q.Corp[0].KID, 0)
	w := q.ask(http.MethodGet, path)
	list, err := x509.ParseRevocationList(w.Body.Bytes())
	if err != nil || list.CheckSignatureFrom(q.Corp[0].Cert) != nil || w.Code != 200 || w.Header().Get("Content-Type") != wire.TypeCRL {
		t.Fatalf("%d %v %v", w.Code, w.Header(), err)
	}
	tag := w.Header().Get("Etag")
	if w := q.ask(http.MethodGet, path, "If-None-Match", tag); w.Code != http.StatusNotModified || w.Body.Len() != 0 {
		t.Errorf("If-None-Match: %d", w.Code)
	}
	if w := q.ask(http.MethodGet, path, "Range", "bytes=0-9"); w.Code != http.StatusPartialContent || w.Body.Len() != 10 {
		t.Errorf("a part: %d of %d bytes", w.Code, w.Body.Len())
	}
	size := strconv.Itoa(len(list.Raw))
	if w := q.ask(http.MethodHead, path); w.Code != 200 || w.Body.Len() != 0 || w.Header().Get("Content-Length") != size || w.Header().Get("Etag") != tag {
		t.Errorf("HEAD: %d of %d bytes, %v", w.Code, w.Body.Len(), w.Header())
	}
	if w := q.ask(http.MethodGet, path, "Range", "bytes=999999-"); w.Code != http.StatusRequestedRangeNotSatisfiable {
		t.Errorf("a part behind the end: %d", w.Code)
	}
	if w := q.ask(http.MethodGet, path, "Range", "bytes=0-9", "If-Range", `"another"`); w.Code != 200 || strconv.Itoa(w.Body.Len()) != size {
		t.Errorf("a part of another list: %d of %d bytes", w.Code, w.Body.Len())
	}
	leaf := q.Issue(0, "a.test")
	q.Revoke(leaf.Serial(), lifecycle.KeyCompromise)
	q.Ledger.Pass(t, 2*time.Second)
	q.maker.RunDue(t.Context())
	w = q.ask(http.MethodGet, path, "If-None-Match", tag)
	if list, err = x509.ParseRevocationList(w.Body.Bytes()); err != nil || len(list.RevokedCertificateEntries) != 1 {
		t.Errorf("the newer list: %d, %v", w.Code, err)
	}
	q.Ledger.SetStale(true)
	if w := q.ask(http.MethodGet, path); w.Code != 200 {
		t.Errorf("a stale node: %d", w.Code)
	}
	for _, path := range []string{crl.Path(pkitest.RootName, q.Corp[0].KID, 0), crl.Path(pkitest.CorpName, q.Corp[1].KID, 0), crl.Path(pkitest.CorpName, q.Corp[0].KID, 1), "/crl/corp/x", "/crl/corp/x.99.crl"} {
		q.refused(q.ask(http.MethodGet, path), wire.NotFound)
	}
}

// TestListsUnderFormerNames: a CA key that had another name has a list under either.
func TestListsUnderFormerNames(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format4-1, 1)
	former := p.Corp[0]
	p.Rename(0, "another name")
	p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	q := settleIn(t, p)
	want := []*pkitest.CA{p.Corp[0], former, p.Root}
	for rest := q.ask(http.MethodGet, "/crl/corp.pem").Body.Bytes(); len(want) > 0; want = want[1:] {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			t.Fatalf("%d lists are missing", len(want))
		}
		if l, err := x509.ParseRevocationList(block.Bytes); err != nil || l.CheckSignatureFrom(want[0].Cert) != nil || !bytes.Equal(l.RawIssuer, want[0].Cert.RawSubject) {
			t.Errorf("the list of %s is one of %s: %v", want[0].Cert.Subject, l.Issuer, err)
		}
	}
	w := q.ask(http.MethodGet, crl.Path(pkitest.CorpName, crl.FormerKID(former.KID, former.Cert.RawSubject), 0))
	if l, err := x509.ParseRevocationList(w.Body.Bytes()); err != nil || !bytes.Equal(l.RawIssuer, former.Cert.RawSubject) {
		t.Errorf("by its own address: %d, %v", w.Code, err)
	}
}

// TestListsInOneFile: what a server with a CRL file needs to judge a chain.
func TestListsInOneFile(t *testing.T) {
	q := settle(t)
	read := func(path string) (issuers []string) {
		t.Helper()
		w := q.ask(http.MethodGet, path+"?t=1")
		if w.Code != 200 || w.Header().Get("Content-Length") != strconv.Itoa(w.Body.Len()) || w.Header().Get("Content-Type") != wire.TypePEM {
			t.Fatalf("%s: %d %v", path, w.Code, w.Header())
		}
		var again bytes.Buffer
		for rest := w.Body.Bytes(); len(rest) > 0; {
			var block *pem.Block
			if block, rest = pem.Decode(rest); block == nil {
				t.Fatalf("%s: %q is no PEM", path, rest)
			}
			list, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			issuers = append(issuers, list.Issuer.CommonName)
			if err := pem.Encode(&again, block); err != nil {
				t.Fatal(err)
			}
		}
		if again.String() != w.Body.String() {
			t.Errorf("%s: not the lines that encoding/pem writes", path)
		}
		if h := q.ask(http.MethodHead, path); h.Body.Len() != 0 || h.Header().Get("Content-Length") != w.Header().Get("Content-Length") {
			t.Errorf("HEAD %s: %d bytes, %v", path, h.Body.Len(), h.Header())
		}
		if again := q.ask(http.MethodGet, path, "If-None-Match", w.Header().Get("Etag")); again.Code != http.StatusNotModified || again.Body.Len() != 0 {
			t.Errorf("%s again: %d", path, again.Code)
		}
		return issuers
	}
	if got, want := read("/crl/corp.pem"), []string{q.Corp[0].Cert.Subject.CommonName, q.Root.Cert.Subject.CommonName}; !slices.Equal(got, want) {
		t.Errorf("lists of %q, want %q: the other node's is not there", got, want)
	}
	if got, want := read("/crl/root.pem"), []string{q.Root.Cert.Subject.CommonName}; !slices.Equal(got, want) {
		t.Errorf("lists of %q, want %q", got, want)
	}
	for _, path := range []string{"/crl/nobody.pem", "/crl/corp", "/crl/corp.crl", "/crl/.pem"} {
		q.refused(q.ask(http.MethodGet, path), wire.NotFound)
	}
}

func TestPEMOfAnyLength(t *testing.T) {
	for n := range 200 {
		der := bytes.Repeat([]byte{byte(n)}, n)
		var got bytes.Buffer
		if err := writePEM(&got, bytes.NewReader(der)); err != nil {
			t.Fatal(err)
		}
		if want := pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}); !bytes.Equal(got.Bytes(), want) || pemSize(int64(n)) != int64(len(want)) {
			t.Errorf("%d bytes: %q, announced as %d", n, got.Bytes(), pemSize(int64(n)))
		}
	}
}

func TestCertificateStatus(t *testing.T) {
	q := settle(t)
	ask := func(serial string) (out wire.CertificateAnswer) {
		t.Helper()
		w := q.ask(http.MethodGet, "/status/certificates/"+serial)
		d := json.NewDecoder(w.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(&out); err != nil || w.Code != 200 {
			t.Fatalf("%d: %v", w.Code, err)
		}
		return out
	}
	good, bad, held, intent := q.Issue(0, "a.test"), q.Issue(1, "b.test"), q.Issue(0, "c.test"), q.Announce(0, "d.test")
	q.Revoke(bad.Serial(), lifecycle.KeyCompromise)
	q.Revoke(held.Serial(), lifecycle.CertificateHold)
	text := good.Serial().String()
	for _, written := range []string{text, strings.ToUpper(text), "0x" + text, "01:" + text[2:]} {
		if a := ask(written); a.Status != "good" || a.Serial != text || a.Issuer != "corp" || a.IssuerKID != wire.Text(q.Corp[0].KID) || a.Revocation != nil || a.MaxAgeSeconds == 0 {
			t.Errorf("%s: %+v", written, a)
		}
	}
	if a := ask(bad.Serial().String()); a.Status != "revoked" || a.Revocation == nil || a.Revocation.Reason != lifecycle.KeyCompromise {
		t.Errorf("%+v", a)
	}
	if a := ask(held.Serial().String()); a.Status != wire.CertificateOnHold || a.Revocation == nil {
		t.Errorf("%+v", a)
	}
	if a := ask(intent.Serial().String()); a.Status != "unknown" || a.Issuer != "" {
		t.Errorf("announced and not recorded: %+v", a)
	}
	q.Ledger.SetStale(true)
	for serial, want := range map[lifecycle.Serial]string{good.Serial(): "indeterminate", bad.Serial(): "revoked", held.Serial(): "indeterminate", intent.Serial(): "indeterminate"} {
		if a := ask(serial.String()); a.Status != want || (a.Revocation != nil) != (want == "revoked") {
			t.Errorf("out of a stale state: %+v, want %s", a, want)
		}
	}
	q.Ledger.SetStale(false)
	q.Ledger.Pass(t, 13*time.Hour)
	if a := ask(text); a.Status != "expired" {
		t.Errorf("after its end: %+v", a)
	}
	q.refused(q.ask(http.MethodGet, "/status/certificates/xyz"), wire.Invalid)
}
