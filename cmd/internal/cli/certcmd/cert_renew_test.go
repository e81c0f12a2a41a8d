package certcmd_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/certcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRefusedNewKeyKeepsOldKey(t *testing.T) {
	t.Chdir(t.TempDir())
	if got := clitest.Run(t, countingCA(t, new(int64)), "cert issue --issuer corp --dns a.test --out a.pem --key-out a.key"); got.Code != cmdutil.ExitOK {
		t.Fatalf("%+v", got)
	}
	old := clitest.ReadFile(t, "a.key")
	var hadField []bool
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		hadField = append(hadField, bytes.Contains(body, []byte(`"discards_key"`)))
		refusal := wire.Errorf(wire.CertificateRefused, "admin logs in with this key")
		w.WriteHeader(refusal.HTTPStatus())
		clitest.Respond(w, refusal)
	}, "cert renew a.pem --key-file a.key --new-key")
	replaced := clitest.ReadFile(t, "a.key") != old
	if len(hadField) == 0 || slices.Contains(hadField, false) || replaced || got.Code == cmdutil.ExitOK {
		t.Errorf("requests with discards_key: %v; key replaced: %t; %+v", hadField, replaced, got)
	}
}

// writeExpiredCertificate writes a.test.pem and a.test.key into a new working directory.
func writeExpiredCertificate(t *testing.T, names ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	key, err := certcmd.NewKey(pki.KeyP256)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: names, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour)}
	certDER, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	for file, block := range map[string]*pem.Block{"a.test.key": {Type: "PRIVATE KEY", Bytes: keyDER}, "a.test.pem": {Type: "CERTIFICATE", Bytes: certDER}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func refuseAsExpired(w http.ResponseWriter, _ *http.Request) {
	refusal := wire.Errorf(wire.CertificateExpired, "expired").WithHint("chancery cert issue")
	w.WriteHeader(refusal.HTTPStatus())
	clitest.Respond(w, refusal)
}

func TestHintOmitsNamesThatLookLikeFlags(t *testing.T) {
	writeExpiredCertificate(t, "a.test", "--exec=false")
	for _, line := range []string{"cert renew a.test.pem", "cert renew a.test.pem --daemon"} {
		got := clitest.Run(t, refuseAsExpired, line)
		if got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "chancery cert issue\n") || strings.Contains(got.Stderr, "--exec") {
			t.Errorf("%s: got %+v, want a hint without names", line, got)
		}
	}
}

func TestHintsForExpiredCertificate(t *testing.T) {
	writeExpiredCertificate(t, "a.test")
	const issue, newFiles = "cert issue a.test --issuer corp --profile web", " --out a.test-2.pem --key-out a.test-2.key"
	for line, want := range map[string]string{
		"cert renew a.test.pem":          "cert issue a.test" + newFiles,
		"cert renew a.test.pem --daemon": "cert issue a.test" + newFiles,
		issue:                            issue + newFiles,
	} {
		if got := clitest.Run(t, refuseAsExpired, line); got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "chancery "+want+"\n") {
			t.Errorf("%s: got %+v, want the hint %q", line, got, want)
		}
	}
}
