package certcmd_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"io"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/certcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// folder is what lies in somebody's folder of certificates.
type folder struct {
	dir           string
	leaf, ca, key string // PEM
	request       string
	serial        string // of leaf
	caSerial      string
}

func newFolder(t *testing.T) *folder {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	f := &folder{dir: t.TempDir()}
	certificate := func(random byte, cn string, ca bool) (text, serial string) {
		unique := [13]byte{random} // two folders may be made within a millisecond
		rand.Read(unique[1:])
		s := lifecycle.NewSerial(lifecycle.Instant(time.Now().UnixMilli()), unique)
		c := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(s[:]), Subject: pkix.Name{CommonName: cn}, NotAfter: time.Now().Add(time.Hour), IsCA: ca, BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), s.String()
	}
	f.leaf, f.serial = certificate(1, "web.corp.test", false)
	f.ca, f.caSerial = certificate(2, "corp-root", true)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	f.key = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	csr, err := certcmd.RequestFor(key, "web.corp.test")
	if err != nil {
		t.Fatal(err)
	}
	f.request = string(csr)
	return f
}

func (f *folder) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// certDesk is a node that knows certificates by their serials and keeps what it was asked
// to revoke.
type certDesk struct {
	rows    map[string]wire.Certificate
	revoked []string
	twins   []string // other certificates of the same public keys
}

func (g *certDesk) handle(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost {
		var in wire.RevokeCertificates
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			panic(err)
		}
		if len(in.Certificates) > 0 {
			w.WriteHeader(http.StatusNotFound)
			clitest.Respond(w, wire.Errorf(wire.CertificateNotFound, "none of its CA keys signed it"))
			return
		}
		g.revoked = append(g.revoked, in.Serials...)
		op := wire.Operation{RequestID: r.Header.Get(wire.HeaderRequestID), Verb: "cert revoke", Key: in.Issuer, Reached: wire.Committed, Committed: &wire.Reached{At: 1}}
		for _, serial := range in.Serials {
			row := g.rows[serial]
			op.Revoked = append(op.Revoked, wire.RevokedCertificate{Serial: serial, Subject: row.Subject, Issuer: row.Issuer, StillValid: g.twins})
			if row.Profile == lifecycle.ProfileCA && !in.CA {
				panic("a CA certificate is revoked, and the request does not say so")
			}
		}
		clitest.Respond(w, op)
		return
	}
	if asked := r.URL.Query().Get(wire.QuerySerials); asked != "" {
		l := wire.List[wire.Certificate]{Items: []wire.Certificate{}}
		for _, serial := range strings.Split(asked, ",") {
			if row, known := g.rows[serial]; known {
				l.Items = append(l.Items, row)
			}
		}
		clitest.Respond(w, l)
		return
	}
	row, known := g.rows[filepath.Base(r.URL.Path)]
	if !known {
		w.WriteHeader(http.StatusNotFound)
		clitest.Respond(w, wire.Errorf(wire.CertificateNotFound, "no certificate has that serial"))
		return
	}
	clitest.Respond(w, row)
}

func newCertDesk(f *folder) *certDesk {
	row := func(serial, issuer, cn string) wire.Certificate {
		return wire.Certificate{Serial: serial, Issuer: issuer, Subject: "CN=" + cn, Status: "good", Profile: "server"}
	}
	ca := row(f.caSerial, "corp-root", "corp-root")
	ca.Profile = lifecycle.ProfileCA
	return &certDesk{rows: map[string]wire.Certificate{f.serial: row(f.serial, "corp", "web.corp.test"), f.caSerial: ca}}
}

// TestRevokeTakesWhatIsMeant: a CA is never revoked through a file unless that is said.
func TestRevokeTakesWhatIsMeant(t *testing.T) {
	f := newFolder(t)
	for name, text := range map[string]string{"plain": f.leaf, "bom": "\ufeff" + f.leaf + f.ca, "blank": " " + f.leaf + f.ca, "ca-first": f.ca + f.leaf, "with-key": f.key + f.leaf + f.ca} {
		g := newCertDesk(f)
		got := clitest.Run(t, g.handle, "cert revoke "+f.write(t, name, text)+" --reason keyCompromise")
		if got.Code != cmdutil.ExitOK || !slices.Equal(g.revoked, []string{f.serial}) {
			t.Errorf("%s: revoked %v; %+v", name, g.revoked, got)
		}
		if !strings.Contains(got.Stdout, "CN=web.corp.test, serial "+f.serial+", issued by corp") {
			t.Errorf("%s: the answer does not name the certificate: %s", name, got.Stdout)
		}
	}
	g := newCertDesk(f)
	g.twins = []string{"0101ff"}
	if got := clitest.Run(t, g.handle, "cert revoke "+f.serial+" --reason keyCompromise"); !strings.Contains(got.Stdout, "chancery cert revoke 0101ff --reason keyCompromise") {
		t.Errorf("other certificates of a compromised key are not named: %+v", got)
	}
	g = newCertDesk(f)
	ca := f.write(t, "ca", f.ca)
	if got := clitest.Run(t, g.handle, "cert revoke "+ca+" --reason superseded"); got.Code != cmdutil.ExitRefused || len(g.revoked) > 0 || !strings.Contains(got.Stderr, "--ca-cert") {
		t.Errorf("a CA's certificate: revoked %v; %+v", g.revoked, got)
	}
	if got := clitest.Run(t, g.handle, "cert revoke "+f.write(t, "chain", f.leaf+f.ca)+" --ca-cert --reason superseded -o json"); got.Code != cmdutil.ExitOK || !slices.Equal(g.revoked, []string{f.caSerial}) ||
		!strings.Contains(got.Stdout, `"serial": "`+f.caSerial+`"`) {
		t.Errorf("with --ca-cert: revoked %v; %+v", g.revoked, got)
	}
}

func TestRevokeRefusesWhatItCannotRead(t *testing.T) {
	f := newFolder(t)
	other := newFolder(t)
	for name, c := range map[string]struct{ text, want string }{
		"damaged":   {f.leaf[1:] + f.ca, "line 1 of"},
		"two":       {f.leaf + other.leaf, "2 certificates that could be meant"},
		"key":       {f.key, "but a private key"},
		"elsewhere": {other.leaf, "none of its CA keys signed it"},
	} {
		g := newCertDesk(f)
		got := clitest.Run(t, g.handle, "cert revoke "+f.write(t, "good", f.leaf)+" "+f.write(t, name, c.text)+" --reason superseded")
		if got.Code != cmdutil.ExitRefused || len(g.revoked) > 0 || !strings.Contains(got.Stderr, c.want) {
			t.Errorf("%s: revoked %v; %+v", name, g.revoked, got)
		}
	}
	if got := clitest.Run(t, newCertDesk(f).handle, "cert revoke "+f.dir+" --reason superseded"); got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "is a directory") {
		t.Errorf("a directory: %+v", got)
	}
}

// TestPrivateKeyStaysHere: of a file that holds a key too, only what was meant is sent.
func TestPrivateKeyStaysHere(t *testing.T) {
	f := newFolder(t)
	var sent []string
	record := func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			panic(err)
		}
		sent = append(sent, string(b))
		clitest.RespondError(wire.Denied)(w)
	}
	for line, want := range map[string]string{
		"cert sign --issuer corp --out - --csr " + f.write(t, "r", "my key:\n"+f.key+f.request): f.request,
		"issuer import partner --file " + f.write(t, "c", f.key+"my CA:\n"+f.ca+f.leaf):         f.ca + f.leaf,
	} {
		sent = nil
		clitest.Run(t, record, line)
		quoted, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		if len(sent) == 0 || !strings.Contains(sent[len(sent)-1], string(quoted)) || strings.Contains(strings.Join(sent, ""), "PRIVATE KEY") || strings.Contains(strings.Join(sent, ""), "my ") {
			t.Errorf("%s: sent %q", line, sent)
		}
	}
	sent = nil
	for _, line := range []string{"cert sign --issuer corp --out - --csr " + f.write(t, "k", f.key), "issuer import partner --file " + f.write(t, "k2", f.key)} {
		if got := clitest.Run(t, record, line); got.Code != cmdutil.ExitRefused || len(sent) > 0 || !strings.Contains(got.Stderr, "but a private key") {
			t.Errorf("%s: sent %q; %+v", line, sent, got)
		}
	}
}

// TestSerialListsAsPeopleHaveThem: the product's own list, saved by a spreadsheet, and what
// other tools print.
func TestSerialListsAsPeopleHaveThem(t *testing.T) {
	f := newFolder(t)
	g := newCertDesk(f)
	for name, text := range map[string]string{
		"plain":     f.serial + "\n",
		"own CSV":   "serial,names,status\n" + f.serial + ",\"a.test, b.test\",good\n",
		"semicolon": "\ufeffserial;names;status\r\n" + strings.ToUpper(f.serial) + ";a.test;good\r\n",
		"openssl":   "serial=" + strings.ToUpper(f.serial) + "\n",
		"quotes":    "\"" + f.serial + "\"\n",
	} {
		g.revoked = nil
		got := clitest.Run(t, g.handle, "cert revoke --yes --reason superseded --file "+f.write(t, name[:3], text))
		if got.Code != cmdutil.ExitOK || !slices.Equal(g.revoked, []string{f.serial}) {
			t.Errorf("%s: revoked %v; %+v", name, g.revoked, got)
		}
	}
	// A CA in a list is left out and named.
	g.revoked = nil
	both := f.write(t, "both", f.serial+"\n"+f.caSerial+"\n")
	if got := clitest.Run(t, g.handle, "cert revoke --yes --reason superseded --file "+both); got.Code != cmdutil.ExitOK || !slices.Equal(g.revoked, []string{f.serial}) || !strings.Contains(got.Stdout, "left out:") || !strings.Contains(got.Stdout, f.caSerial) {
		t.Errorf("a CA in a list: revoked %v; %+v", g.revoked, got)
	}
	g.revoked = nil
	if got := clitest.Run(t, g.handle, "cert revoke --yes --reason superseded --file "+f.write(t, "ca", f.caSerial)); got.Code != cmdutil.ExitRefused || len(g.revoked) > 0 || !strings.Contains(got.Stderr, "--ca-cert") {
		t.Errorf("only a CA in a list: revoked %v; %+v", g.revoked, got)
	}
	if got := clitest.Run(t, g.handle, "cert revoke --yes --ca-cert --reason KEY_COMPROMISE --file "+both); got.Code != cmdutil.ExitOK || len(g.revoked) != 2 {
		t.Errorf("with --ca-cert: revoked %v; %+v", g.revoked, got)
	}
	g.revoked = nil
	for text, want := range map[string]string{"": "empty is empty", "\n": "empty is empty", "serial,names\n": "lists nothing", "# none\n": "lists nothing"} {
		if got := clitest.Run(t, g.handle, "cert revoke --yes --reason superseded --file "+f.write(t, "empty", text)); got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, want) {
			t.Errorf("%q: %+v", text, got)
		}
	}
}
