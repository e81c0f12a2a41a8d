package authcmd_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestAdminCertificateThatCannotSign(t *testing.T) {
	for _, c := range []struct {
		curve      elliptic.Curve
		verb, role string
		warns      bool
	}{
		{elliptic.P384(), "add", "admin", true},
		{elliptic.P384(), "grant", "admin", true},
		{elliptic.P384(), "ungrant", "admin", false},
		{elliptic.P384(), "add", "signer", false},
		{elliptic.P256(), "add", "admin", false},
	} {
		key, err := ecdsa.GenerateKey(c.curve, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "client.crt")
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		got := clitest.RunArgs(t, func(w http.ResponseWriter, _ *http.Request) { clitest.RespondError(wire.Denied)(w) },
			"principal", c.verb, "deploy", "--role", c.role, "--cert-of", file)
		if strings.Contains(got.Stderr, "cannot sign changes") != c.warns {
			t.Errorf("%s %s with %s: got %q, want a warning: %t", c.verb, c.role, c.curve.Params().Name, got.Stderr, c.warns)
		}
	}
}
