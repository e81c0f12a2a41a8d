package certcmd_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// countingCA certifies the key of every request, with serial numbers from 1.
func countingCA(t *testing.T, serial *int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in struct{ CSR string }
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
			return
		}
		block, _ := pem.Decode([]byte(in.CSR))
		csr, err := x509.ParseCertificateRequest(block.Bytes)
		if err != nil {
			t.Error(err)
			return
		}
		*serial++
		cert := &x509.Certificate{SerialNumber: big.NewInt(*serial), NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, cert, cert, csr.PublicKey, ed25519.NewKeyFromSeed(make([]byte, 32)))
		if err != nil {
			t.Error(err)
		}
		clitest.Respond(w, wire.IssuedCertificate{Serial: "01", PEM: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))})
	}
}

func TestPKCS12(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"pw": "secret\r\n", "wrong": "other\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var serial int64
	run := func(args string) clitest.Result { return clitest.Run(t, countingCA(t, &serial), args) }
	writes := func(file string, mode os.FileMode, args string) {
		t.Helper()
		if got := run(args); got.Code != cmdutil.ExitOK {
			t.Fatalf("%s: %+v", args, got)
		}
		if _, cert, err := pkcs12.Decode([]byte(clitest.ReadFile(t, file)), "secret"); err != nil || cert.SerialNumber.Int64() != serial {
			t.Fatalf("%s: the file lacks the new certificate: %v", args, err)
		}
		if info, err := os.Stat(file); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != mode {
			t.Errorf("%s: %v, %v; want mode %v", args, info.Mode(), err, mode)
		}
	}
	const issue = "cert issue --issuer corp --dns a.test "
	writes("a.p12", 0o600, issue+"--out a.p12 --password-file pw")
	if err := os.Chmod("a.p12", 0o640); err != nil {
		t.Fatal(err)
	}
	writes("a.p12", 0o640, "cert renew a.p12 --password-file pw")
	if got := run(issue + "--out b.pem --key-out b.key"); got.Code != cmdutil.ExitOK {
		t.Fatalf("%+v", got)
	}
	writes("b.PFX", 0o600, "cert renew b.pem --key-file b.key --out b.PFX --password-file pw")
	if err := os.WriteFile("old.p12", []byte(clitest.ReadFile(t, "b.pem")), 0o644); err != nil {
		t.Fatal(err)
	}
	writes("old.p12", 0o600, "cert renew old.p12 --key-file b.key --password-file pw")
	if _, err := userinput.Certificates("b.pem", []byte(clitest.ReadFile(t, "b.pem"))); err != nil {
		t.Error(err)
	}

	issued := serial
	for args, want := range map[string]string{
		issue + "--out c.p12":                                    "--password-file",
		issue + "--out c.pem":                                    "--key-out",
		issue + "--out c.pem --key-out c.p12":                    "implies PKCS#12",
		issue + "--out c.pem --key-out c.key --password-file pw": "applies only",
		issue + "--out a.p12 --password-file pw":                 "will not be overwritten",
		"cert renew a.p12 --out b.PFX --password-file pw":        "will not be overwritten",
		"cert renew a.p12 --password-file wrong":                 "password is wrong",
		"cert sign --issuer corp --csr b.pem --out c.p12":        "implies PKCS#12",
	} {
		if got := run(args); got.Code == cmdutil.ExitOK || !strings.Contains(got.Stderr, want) || serial != issued {
			t.Errorf("%s: %+v, want %q and no request", args, got, want)
		}
	}
}

// A daemon's request may be in flight while an operator replaces the key.
func TestRenewPKCS12AfterConcurrentKeyChange(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("pw", []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	ca := countingCA(t, new(int64))
	for _, file := range []string{"a.p12", "rekeyed.p12"} {
		if got := clitest.Run(t, ca, "cert issue --issuer corp --dns a.test --password-file pw --out "+file); got.Code != cmdutil.ExitOK {
			t.Fatalf("%+v", got)
		}
	}
	want := clitest.ReadFile(t, "rekeyed.p12")
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if err := os.Rename("rekeyed.p12", "a.p12"); err != nil {
			t.Error(err)
		}
		ca(w, r)
	}, "cert renew a.p12 --password-file pw")
	if got.Code == cmdutil.ExitOK || clitest.ReadFile(t, "a.p12") != want {
		t.Errorf("the new key got a certificate for the old one: %+v", got)
	}
}
