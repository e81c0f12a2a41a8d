package certcmd_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRevokeFileWithSerialOfHiddenCertificate(t *testing.T) {
	signer, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	serial, err := lifecycle.ParseSerial("01" + strings.Repeat("01", 19))
	if err != nil {
		t.Fatal(err)
	}
	cert := &ssh.Certificate{Key: signer.PublicKey(), CertType: ssh.UserCert, Serial: serial.SSH(), KeyId: pki.SSHKeyID("other", serial), ValidPrincipals: []string{"alice"}}
	if err := cert.SignCert(rand.Reader, signer); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "id-cert.pub")
	if err := os.WriteFile(file, ssh.MarshalAuthorizedKey(cert), 0o600); err != nil {
		t.Fatal(err)
	}
	var sent wire.RevokeCertificates
	got := clitest.RunArgs(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			w.WriteHeader(http.StatusForbidden)
			clitest.Respond(w, wire.Errorf(wire.Denied, "no role on that CA"))
			return
		}
		if err := json.NewDecoder(r.Body).Decode(&sent); err != nil {
			t.Error(err)
		}
		clitest.Respond(w, wire.Operation{RequestID: "r1", Reached: wire.Committed, Complete: true, Committed: &wire.Reached{At: 1}})
	}, "cert", "revoke", file, "--reason", "keyCompromise")
	if got.Code != 0 || len(sent.Certificates) != 1 {
		t.Errorf("got %+v, and the request %+v", got, sent)
	}
}

func TestRevokeByFilterFailsForIssuerWithHiddenCertificates(t *testing.T) {
	for issuer, want := range map[string]string{"pay-ca": "no certificate matched", "root": "lead has no role on root"} {
		got := clitest.RunArgs(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case wire.PathWhoAmI:
				clitest.Respond(w, wire.WhoAmI{Principal: "lead", Roles: []string{"admin:pay-*"}})
			case wire.PathCertificates:
				clitest.Respond(w, wire.List[wire.Certificate]{})
			default:
				clitest.Respond(w, wire.Issuer{Name: issuer})
			}
		}, "cert", "revoke", "--issuer", issuer, "--reason", "keyCompromise", "--yes")
		if (got.Code == 0) != (issuer == "pay-ca") || !strings.Contains(got.Stderr, want) {
			t.Errorf("%s: got %+v, want %q", issuer, got, want)
		}
	}
}
