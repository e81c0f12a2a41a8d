package certcmd_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/certcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// desk is a node that keeps what was asked of it and answers as it is told.
type desk struct {
	ids, csrs []string
	answer    func(http.ResponseWriter)
}

func (d *desk) handle(w http.ResponseWriter, r *http.Request) {
	var in wire.IssueCertificate
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		panic(err)
	}
	d.ids, d.csrs = append(d.ids, r.Header.Get(wire.HeaderRequestID)), append(d.csrs, in.CSR)
	d.answer(w)
}

func lose(http.ResponseWriter) { panic(http.ErrAbortHandler) }

func certify(w http.ResponseWriter) {
	clitest.Respond(w, wire.IssuedCertificate{Serial: "01aa", Issuer: "corp", Node: "n1", PEM: "LEAF\n", ChainPEM: "CA\n"})
}

func (d *desk) issue(t *testing.T, dir, more string) (clitest.Result, cmdutil.ErrorInfo) {
	t.Helper()
	got := clitest.Run(t, d.handle, "cert issue --issuer corp --dns a.test -o json --out "+dir+"/a.pem --key-out "+dir+"/a.key "+more)
	var e cmdutil.ErrorInfo
	if got.Code != cmdutil.ExitOK {
		if err := json.Unmarshal([]byte(got.Stderr), &e); err != nil {
			t.Fatalf("%+v: %v", got, err)
		}
	}
	return got, e
}

// TestKeyOfUnknownOutcome: a certificate may exist for it, so the key stays, and the
// same request again carries the same bytes.
func TestKeyOfUnknownOutcome(t *testing.T) {
	for _, kind := range []string{"P-256", "P-384", "Ed25519", "RSA-2048"} {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			d := &desk{answer: lose}
			got, e := d.issue(t, dir, "--cn a --key-type "+kind)
			key := clitest.ReadFile(t, dir+"/a.key")
			if got.Code != cmdutil.ExitUnknown || key == "" || e.RequestID != d.ids[0] || !strings.Contains(e.Hint, "--request-id "+e.RequestID) || !strings.Contains(e.Hint, "a.key") {
				t.Fatalf("%+v, key %q", got, key)
			}
			if got, e = d.issue(t, dir, "--cn a"); got.Code != cmdutil.ExitRefused || !strings.Contains(e.Message, "a.key") || len(d.ids) != 1 && d.ids[len(d.ids)-1] != d.ids[0] {
				t.Fatalf("without the request id: %+v, asked %v", got, d.ids)
			}
			d.answer = certify
			got, _ = d.issue(t, dir, "--cn a --request-id "+d.ids[0])
			if got.Code != cmdutil.ExitOK || clitest.ReadFile(t, dir+"/a.pem") != "LEAF\nCA\n" || clitest.ReadFile(t, dir+"/a.key") != key {
				t.Fatalf("the request again: %+v", got)
			}
			for i := range d.csrs {
				if d.csrs[i] != d.csrs[0] || d.ids[i] != d.ids[0] {
					t.Errorf("attempt %d of %s was another request", i, d.ids[i])
				}
			}
		})
	}
}

func TestKeyOfRefusedRequest(t *testing.T) {
	for code, kept := range map[wire.Code]bool{"certificate_refused": false, wire.Denied: false, wire.NotRecorded: true, wire.OutcomeUnknown: true} {
		dir := t.TempDir()
		d := &desk{answer: clitest.RespondError(code)}
		got := clitest.RunUntilTimeout(t, d.handle, "cert issue --issuer corp --dns a.test --out "+dir+"/a.pem --key-out "+dir+"/a.key")
		if got.Code == cmdutil.ExitOK || (clitest.ReadFile(t, dir+"/a.key") != "") != kept {
			t.Errorf("%s: key kept: %t; %+v", code, !kept, got)
		}
	}
}

func TestIssueBeforeTheCeremony(t *testing.T) {
	const hint = "chancery ceremony request --out FILE"
	dir := t.TempDir()
	d := &desk{answer: func(w http.ResponseWriter) {
		w.Header().Set("Retry-After", "60")
		w.WriteHeader(http.StatusServiceUnavailable)
		clitest.Respond(w, wire.Errorf(wire.NoCACertificate, "no CA certificate").WithHint(hint))
	}}
	got, e := d.issue(t, dir, "")
	if got.Code != cmdutil.ExitUnavailable || e.Hint != hint || len(d.ids) > 4 {
		t.Errorf("after %d attempts: %+v, want exit code 3 and the hint after at most 4", len(d.ids), got)
	}
	d.answer = certify
	if got, _ = d.issue(t, dir, ""); got.Code != cmdutil.ExitOK {
		t.Errorf("after the ceremony: %+v", got)
	}
}

func TestKeptKeyDoesNotHideTheHint(t *testing.T) {
	dir := t.TempDir()
	d := &desk{answer: func(w http.ResponseWriter) {
		w.WriteHeader(http.StatusServiceUnavailable)
		clitest.Respond(w, wire.Errorf(wire.InstanceNotHere, "no instance").WithHint("restore the key"))
	}}
	got := clitest.RunUntilTimeout(t, d.handle, "cert issue --issuer corp --dns a.test --out "+dir+"/a.pem --key-out "+dir+"/a.key")
	if !strings.Contains(got.Stderr, "restore the key") || !strings.Contains(got.Stderr, "--request-id") {
		t.Errorf("got %+v, want both hints", got)
	}
}

// TestKeyOfEarlierRequest: what this run did not make it does not remove.
func TestKeyOfEarlierRequest(t *testing.T) {
	dir := t.TempDir()
	d := &desk{answer: lose}
	d.issue(t, dir, "--request-id "+clitest.RequestID)
	key := clitest.ReadFile(t, dir+"/a.key")
	d.answer = clitest.RespondError(wire.Denied)
	got, e := d.issue(t, dir, "--request-id "+clitest.RequestID)
	if got.Code != cmdutil.ExitRefused || key == "" || clitest.ReadFile(t, dir+"/a.key") != key || !strings.Contains(e.Hint, "a.key") {
		t.Errorf("%+v", got)
	}
	if got, _ = d.issue(t, dir, "--key-type P-384 --request-id "+clitest.RequestID); got.Code != cmdutil.ExitUsage {
		t.Errorf("a key of another kind: %+v", got)
	}
}

// TestKeyOfUnwrittenCertificate: it was issued, only its file could not be written.
func TestKeyOfUnwrittenCertificate(t *testing.T) {
	dir := t.TempDir()
	d := &desk{answer: func(w http.ResponseWriter) {
		if err := os.MkdirAll(filepath.Join(dir, "a.pem", "taken"), 0o700); err != nil {
			t.Error(err)
		}
		certify(w)
	}}
	got, e := d.issue(t, dir, "")
	if got.Code != cmdutil.ExitRefused || clitest.ReadFile(t, dir+"/a.key") == "" || !strings.Contains(e.Hint, "cert show 01aa") || !strings.Contains(e.Hint, "--request-id "+d.ids[0]) {
		t.Errorf("%+v", got)
	}
}

// TestUnwrittenCertificate: one that was issued and has no file can still be had.
func TestUnwrittenCertificate(t *testing.T) {
	dir := t.TempDir()
	d := &desk{answer: certify}
	if got, _ := d.issue(t, dir, ""); got.Code != cmdutil.ExitOK {
		t.Fatalf("%+v", got)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"web.corp.test"}}, key)
	if err != nil {
		t.Fatal(err)
	}
	request = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request})
	if err := errors.Join(os.WriteFile(dir+"/cert.pem", anyCertificate(t), 0o600), os.WriteFile(dir+"/web.csr", request, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"cert sign --issuer corp --csr DIR/web.csr --out DIR/none/b.pem", "cert renew DIR/cert.pem --key-file DIR/a.key --out DIR/none/b.pem"} {
		line, asked := strings.ReplaceAll(line, "DIR", dir), len(d.ids)
		if got := clitest.Run(t, d.handle, line); got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "cannot write") || len(d.ids) != asked {
			t.Errorf("%s: %+v, want a refusal and no request", line, got)
		}
		// The directory disappears during the request.
		if err := os.Mkdir(dir+"/none", 0o700); err != nil {
			t.Fatal(err)
		}
		d.answer = func(w http.ResponseWriter) {
			if err := os.Remove(dir + "/none"); err != nil {
				t.Error(err)
			}
			certify(w)
		}
		if got := clitest.Run(t, d.handle, line); got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "chancery cert show 01aa") {
			t.Errorf("%s: %+v", line, got)
		}
	}
	d.answer = certify
	asked := len(d.ids)
	got := clitest.Run(t, d.handle, "cert sign --issuer corp --csr "+dir+"/web.csr")
	if got.Code != cmdutil.ExitUsage || !strings.Contains(got.Stderr, "--out") || len(d.ids) != asked {
		t.Errorf("a certificate that goes nowhere: %+v", got)
	}
	if got = clitest.Run(t, d.handle, "cert sign --issuer corp -o json --csr "+dir+"/web.csr"); got.Code != cmdutil.ExitOK || !strings.Contains(got.Stdout, "LEAF") {
		t.Errorf("as JSON: %+v", got)
	}
}

// TestKeysAreNotWrittenOver: by a certificate or a root, whatever file was named.
func TestKeysAreNotWrittenOver(t *testing.T) {
	dir := t.TempDir()
	d := &desk{answer: func(w http.ResponseWriter) {
		clitest.Respond(w, wire.IssuedCertificate{Serial: "01aa", Issuer: "corp", Node: "n1", PEM: "LEAF\n", ChainPEM: "CA\n", RootPEM: "ROOT\n"})
	}}
	if got, _ := d.issue(t, dir, ""); got.Code != cmdutil.ExitOK {
		t.Fatalf("%+v", got)
	}
	key := clitest.ReadFile(t, dir+"/a.key")
	if err := os.WriteFile(dir+"/both.pem", []byte("a certificate stands here\n"+key), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("a.key", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir+"/cert.pem", anyCertificate(t), 0o600); err != nil {
		t.Fatal(err)
	}
	d.ids = nil
	const issue, sign, renew = "cert issue --issuer corp --dns a.test --out DIR/b.pem --key-out DIR/b.key", "cert sign --issuer corp --csr DIR/cert.pem", "cert renew DIR/cert.pem --key-file DIR/a.key"
	for _, line := range []string{issue + " --overrides --out DIR/a.key", issue + " --root-out DIR/a.key", issue + " --root-out DIR/b.key", issue + " --root-out DIR/link", issue + " --overrides --out DIR/both.pem",
		sign + " --out DIR/a.key", sign + " --out DIR/c.pem --root-out DIR/a.key",
		renew + " --out DIR/a.key", renew + " --root-out DIR/link", renew + " --daemon --out DIR/both.pem"} {
		got := clitest.Run(t, d.handle, strings.ReplaceAll(line, "DIR", dir))
		if got.Code != cmdutil.ExitRefused && got.Code != cmdutil.ExitUsage || len(d.ids) != 0 || clitest.ReadFile(t, dir+"/a.key") != key || clitest.ReadFile(t, dir+"/b.key") != "" || !strings.HasSuffix(clitest.ReadFile(t, dir+"/both.pem"), key) {
			t.Errorf("%s: %+v, asked %v", line, got, d.ids)
		}
	}
}

// anyCertificate is a certificate file, of any certificate.
func anyCertificate(t *testing.T) []byte {
	t.Helper()
	key, err := certcmd.NewKey("P-256")
	if err != nil {
		t.Fatal(err)
	}
	serial := lifecycle.NewSerial(lifecycle.Instant(time.Now().UnixMilli()), [13]byte{1})
	template := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:]), NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func TestUsageOfIssueMakesNoKey(t *testing.T) {
	dir := t.TempDir()
	d := &desk{answer: certify}
	if got, _ := d.issue(t, dir, "--ttl soon"); got.Code != cmdutil.ExitUsage || clitest.ReadFile(t, dir+"/a.key") != "" || len(d.ids) != 0 {
		t.Errorf("%+v, asked %v", got, d.ids)
	}
}

func TestEmptyCommonNameWarns(t *testing.T) {
	t.Chdir(t.TempDir())
	deny := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		clitest.Respond(w, wire.Errorf(wire.Denied, "reached the node"))
	}
	for flags, want := range map[string]bool{"--cn=": true, "--cn=a.test": false, "--cn= --subject CN=a.test": false, "": false} {
		got := clitest.Run(t, deny, "cert issue --issuer corp --dns a.test --out a.pem --key-out a.key "+flags)
		if strings.Contains(got.Stderr, "warning: --cn is empty") != want || !strings.Contains(got.Stderr, "reached the node") {
			t.Errorf("%q: %+v", flags, got)
		}
	}
}
