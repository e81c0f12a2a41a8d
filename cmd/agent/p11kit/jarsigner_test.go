//go:build extended

package p11kit

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// client is Debian's module that speaks the protocol.
func client(t *testing.T) string {
	t.Helper()
	found, err := filepath.Glob("/usr/lib/*/pkcs11/p11-kit-client.so")
	if err != nil || len(found) == 0 {
		t.Fatal("p11-kit-client.so is needed for this test: run scripts/deps")
	}
	return found[0]
}

func rsaToken(t testing.TB) *Token {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return &Token{Label: "release", Public: key.Public(), Chain: []*x509.Certificate{selfSigned(t, key)},
		Sign: func(_ context.Context, h lifecycle.Hash, digest []byte) ([]byte, error) {
			return rsa.SignPKCS1v15(rand.Reader, key, hsm.CryptoHash(h), digest)
		}}
}

// listen serves a token and returns the variable that clients look for.
func listen(t *testing.T, token *Token) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "pkcs11")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_ = Serve(context.Background(), c, func(context.Context) (*Token, error) { return token, nil }, slog.New(slog.DiscardHandler))
			}()
		}
	}()
	return "P11_KIT_SERVER_ADDRESS=unix:path=" + path
}

// TestJarsigner signs with Java's own PKCS #11 provider.
func TestJarsigner(t *testing.T) {
	for name, token := range map[string]*Token{"ECDSA": ecToken(t), "RSA": rsaToken(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			module, env, dir := client(t), listen(t, token), t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "java.cfg"), []byte("name = chancery\nlibrary = "+module+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			var jar bytes.Buffer
			z := zip.NewWriter(&jar)
			f, err := z.Create("a.txt")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.Write([]byte("hello")); err != nil || z.Close() != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "a.jar"), jar.Bytes(), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, args := range [][]string{
				{"-keystore", "NONE", "-storetype", "PKCS11", "-storepass", "", "-addprovider", "SunPKCS11", "-providerArg", "java.cfg", "a.jar", "release"},
				{"-verify", "a.jar"},
			} {
				cmd := exec.Command("jarsigner", args...)
				cmd.Dir, cmd.Env = dir, append(os.Environ(), env)
				out, err := cmd.CombinedOutput()
				if err != nil || !strings.Contains(string(out), "jar signed.") && !strings.Contains(string(out), "jar verified.") {
					t.Fatalf("jarsigner %v: %v\n%s", args, err, out)
				}
			}
		})
	}
}
