//go:build extended

package integration

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestRecoverSignsWithOpenSSHKey(t *testing.T) {
	t.Parallel()
	p256, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for name, key := range map[string]crypto.Signer{"P-256": p256, "Ed25519": ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))} {
		t.Run(name, func(t *testing.T) {
			c := new(lab).startHardened(t, 3)
			public, err1 := ssh.NewPublicKey(key.Public())
			plain, err2 := ssh.MarshalPrivateKey(key, "")
			locked, err3 := ssh.MarshalPrivateKeyWithPassphrase(key, "", []byte("secret"))
			if err := errors.Join(err1, err2, err3); err != nil {
				t.Fatal(err)
			}
			for file, b := range map[string][]byte{"ops.pub": ssh.MarshalAuthorizedKey(public), "ops": pem.EncodeToMemory(plain), "locked": pem.EncodeToMemory(locked)} {
				if err := os.WriteFile(c.path(file), b, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			left := c.nodes[0]
			env := []string{"CHANCERY_ADDRS=" + left.api, "CHANCERY_CA=" + c.path("ca.pem"),
				"CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
			must(t, env, "principal", "add", "ops", "--role", "admin:*", "--ssh-key", c.path("ops.pub"))
			must(t, env, "cluster", "set", "signed_changes=required")
			c.agree()
			left.stop(t)
			c.nodes[1].Kill()
			c.nodes[2].Kill()

			recoverAs := func(file string) ended {
				return run(t, nil, "recover", "--config", left.config, "--gone", "n2,n3", "--sign-as", c.path(file))
			}
			if r := recoverAs("locked"); r.code == 0 || !strings.Contains(r.stderr, "run the command in a terminal") {
				t.Errorf("with a passphrase: %d %s", r.code, r.stderr)
			}
			if r := recoverAs("ops"); r.code != 0 {
				t.Fatalf("recover: %d %s", r.code, r.stderr)
			}
			left.start(t)
			c.waitReady(left, "")
		})
	}
}
