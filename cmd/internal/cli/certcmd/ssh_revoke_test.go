package certcmd_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSSHRevokeReportsVerifiers(t *testing.T) {
	signer, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	cert := &ssh.Certificate{Key: signer.PublicKey(), CertType: ssh.UserCert, Serial: 1, ValidPrincipals: []string{"alice"}}
	if err := cert.SignCert(rand.Reader, signer); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "id-cert.pub")
	if err := os.WriteFile(file, ssh.MarshalAuthorizedKey(cert), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, readable := range map[string]bool{"1 of 1 registered machine still accepts it": true, "annot tell which verifiers": false} {
		got := clitest.RunArgs(t, func(w http.ResponseWriter, r *http.Request) {
			op := wire.Operation{RequestID: "r1", Reached: wire.Committed, Complete: true, Committed: &wire.Reached{At: 1}}
			switch {
			case r.Method == http.MethodPost:
			case readable:
				op.Verifiers = map[lifecycle.VerifierState]int{lifecycle.VerifierTrusts: 1}
			default:
				w.WriteHeader(http.StatusForbidden)
				clitest.Respond(w, wire.Errorf(wire.Denied, "no"))
				return
			}
			clitest.Respond(w, op)
		}, "ssh", "revoke", file, "--reason", "keyCompromise", "-o", "text")
		if got.Code != 0 || !strings.Contains(got.Stdout, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
