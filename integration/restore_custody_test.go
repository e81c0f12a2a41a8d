//go:build extended

package integration

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// TestRestoreSharedKeyFromEscrow loses every data directory and key store. A snapshot and the
// escrow key bring back the public key that verifiers have pinned.
func TestRestoreSharedKeyFromEscrow(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	n := c.nodes[0]
	env := []string{"CHANCERY_ADDRS=" + n.api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	chancery := func(line string, more ...string) string {
		t.Helper()
		return must(t, env, append(strings.Fields(line), more...)...).stdout
	}
	awaitProblem := func(severity, code, subject, text string) {
		t.Helper()
		eventually(t, time.Minute, code+" of "+subject, func() string {
			s, err := c.admin.Status(ctx(t))
			if err == nil && slices.ContainsFunc(s.Problems, func(p wire.Problem) bool {
				return p.Severity == severity && p.Code == code && p.Subject == subject && strings.Contains(p.Message+p.Hint, text)
			}) {
				return ""
			}
			return "status: " + run(t, env, "status").stdout
		})
	}
	wantNoHolders := func(code string) {
		t.Helper()
		chancery("node wait n1") // it does not wait for a copy that only an admin can restore
		awaitProblem(wire.Critical, code, "ci", "key share ci --version 1 --node n1")
		awaitProblem(wire.Warning, "no_key_pair", "ci", "key share ci --version 2 --node n1")
		awaitProblem(wire.Critical, "crl_expired", "corp-root", "key share corp-root --version 1 --node n1")
		status := chancery("status -o wide")
		if t.Log(status); strings.Contains(status, "start n2") || strings.Contains(status, "--adopt n1") {
			t.Error("status suggests a node that is gone")
		}
		if r := run(t, env, "key", "wait", "ci", "--version", "1", "--timeout", "1s"); r.code != 3 {
			t.Errorf("key wait without a holder: %+v", r)
		}
	}
	writeEscrowKey(t, c.path("escrow.key"), c.path("escrow.pub"))
	shared := []string{"--custody", "shared", "--escrow", c.path("escrow.pub"), "--owner", "ops@example.test", "--reason", "releases"}
	chancery("key create ci --purpose artifact", shared...)
	chancery("issuer create corp --permit-dns corp.test", shared...)
	chancery("cert issue --issuer corp --profile client --dns app.corp.test --out", c.path("app.pem"), "--key-out", c.path("app.key"))
	chancery("key rotate ci --wait published --timeout 3m")
	c.createKey("distributed", "")
	c.mustSign(n, "distributed")
	c.mustSign(n, "ci")
	pinned := chancery("key export ci --format jwks")
	chancery("snapshot save", c.path("state.snap"))

	for _, n := range c.nodes {
		n.Kill()
		if err := os.RemoveAll(n.data()); err != nil {
			t.Fatal(err)
		}
	}
	must(t, nil, "restore", c.path("state.snap"), "--ca", c.path("ca.pem"), "--config", n.config, "--sign-as", c.path("admin", "admin.key"), "--nothing-withdrawn")
	c.startRestored(n)
	c.admin.Close()
	c.admin = c.client(n)
	wantNoHolders("key_unavailable")
	c.mustRefuse(n, "ci", "has no instance")

	for name, flag := range map[string]string{"n2": "--replace", "n3": "--adopt"} {
		chancery("node token --signer", flag, name, "--out", c.path(name+".token"))
	}
	c.nodes[1].must("join", "--config", c.nodes[1].config, "--token-file", c.path("n2.token"))
	c.nodes[1].start(t)
	c.nodes[2].must("join", "--adopt", "--config", c.nodes[2].config, "--token-file", c.path("n3.token"))
	c.nodes[2].start(t)
	chancery("cluster ca --out", c.path("ca.pem"))
	chancery("node wait n2")
	eventually(t, time.Minute, "node wait explains an adoption of an empty key store", func() string {
		if r := run(t, env, "node", "wait", "n3", "--timeout", "2s"); !strings.Contains(r.stderr, "--replace n3") {
			return "output: " + r.stdout + r.stderr
		}
		return ""
	})
	wantNoHolders("no_key_pair")
	awaitProblem(wire.Warning, "node_keys_pending", "n2", "cannot sign with distributed")
	if status := chancery("status"); !strings.Contains(status, "(unusable keys: 4)") {
		t.Errorf("the SIGNS column hides the unusable keys:\n%s", status)
	}

	for _, key := range []string{"ci", "corp-root", "corp"} {
		escrow, request, envelope := c.path(key+".escrow"), c.path(key+".req"), c.path(key+".env")
		chancery("key export --format escrow --version 1", key, "--out", escrow)
		chancery("key share --node n1 --version 1", key, "--request", request)
		chancery("key rewrap", request, "--file", escrow, "--escrow-key", c.path("escrow.key"), "--out", envelope)
		chancery("key share --node n1", key, "--envelope", envelope)
	}
	chancery("key wait ci --version 1 --timeout 2m")
	chancery("key wait corp-root --version 1 --timeout 2m")
	// Once the root is back, corp may activate a new version at once, because it could not issue.
	eventually(t, 2*time.Minute, "corp can issue", func() string {
		if r := run(t, env, "cert", "issue", "--issuer", "corp", "--dns", "a.corp.test", "--out", c.path("a.pem"), "--key-out", filepath.Join(t.TempDir(), "a.key")); r.code != 0 {
			return r.stderr
		}
		return ""
	})
	c.mustSign(n, "ci")
	if got := chancery("key export ci --format jwks"); got != pinned {
		t.Errorf("trust set after the restore:\n%s\nwant:\n%s", got, pinned)
	}
	chancery("key revoke ci --node n1 --reason superseded")
	k, err := c.admin.Key(ctx(t), "ci")
	if err != nil {
		t.Fatal(err)
	}
	if past := k.Versions[1].Shared.PastHolders; !slices.Equal(past, []string{"n1", "n2", "n3"}) {
		t.Errorf("past holders = %q", past)
	}
}

func writeEscrowKey(t *testing.T, private, public string) {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 3072)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	err = errors.Join(err,
		os.WriteFile(private, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600),
		os.WriteFile(public, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki}), 0o600))
	if err != nil {
		t.Fatal(err)
	}
}
