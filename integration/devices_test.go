//go:build devices

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// device is one kind of HSM that three nodes have, a token each.
type device struct {
	tokens []hsm.Config
	away   func(*node) // takes the token of the first node away
	back   func()
	env    []string // of the nodes
}

// TestDevices: on each device three nodes make keys, sign, rotate, revoke, and issue
// certificates that openssl verifies; they come back after a restart, and when a token was away.
func TestDevices(t *testing.T) {
	t.Run("SoftHSM", func(t *testing.T) {
		s := hsmtest.NewSoftHSM(t, "n1", "n2", "n3")
		d := device{env: s.Env()}
		for _, label := range []string{"n1", "n2", "n3"} {
			d.tokens = append(d.tokens, s.Config(label))
		}
		tokens := filepath.Join(filepath.Dir(s.Conf), "tokens")
		d.away, d.back = func(*node) { rename(t, tokens, tokens+".away") }, func() { rename(t, tokens+".away", tokens) }
		d.play(t)
	})
	t.Run("NSS", func(t *testing.T) {
		d := device{}
		for range 3 {
			d.tokens = append(d.tokens, hsmtest.NewNSS(t))
		}
		dir := filepath.Dir(d.tokens[0].PINFile)
		d.away = func(n *node) {
			rename(t, dir, dir+".away")
			for _, pid := range childrenOf(n.PID()) { // NSS has its files open
				if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
					t.Fatal(err)
				}
			}
		}
		d.back = func() { rename(t, dir+".away", dir) }
		d.play(t)
	})
	t.Run("TPM", func(t *testing.T) {
		first := hsmtest.Device(t)
		d := device{tokens: []hsm.Config{first}}
		for _, label := range []string{"2", "3"} { // scripts/test/with-tpm makes them
			next := first
			next.TokenLabel += label
			d.tokens = append(d.tokens, next)
		}
		away := filepath.Join(filepath.Dir(first.PINFile), "away")
		d.away = func(*node) {
			if err := os.WriteFile(away, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		d.back = func() {
			if err := os.Remove(away); err != nil {
				t.Fatal(err)
			}
		}
		d.play(t)
	})
}

func rename(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// section is the token in chancery.toml.
func section(c hsm.Config) string {
	if c.Driver == hsm.DriverAWSKMS {
		return fmt.Sprintf("driver = \"awskms\"\nregion = %q\nendpoint = %q\nprotect_identity = true\n", c.AWSKMS.Region, c.AWSKMS.Endpoint)
	}
	s := fmt.Sprintf("driver = \"pkcs11\"\nmodule = %q\ntoken_label = %q\npin_file = %q\n", c.Module, c.TokenLabel, c.PINFile)
	if c.InitArgs != "" {
		s += fmt.Sprintf("init_args = %q\n", c.InitArgs)
	}
	return s
}

func (d device) play(t *testing.T) *lab {
	var sections []string
	for _, c := range d.tokens {
		sections = append(sections, section(c))
	}
	c := (&lab{env: d.env, keystores: sections}).startWith(t, 3)
	c.createKey("ci", "")
	d.verified(c, "ci")

	if _, err := c.admin.Rotate(ctx(t), "ci", wire.Rotate{}, client.Wait(wire.Prepared, patience)); err != nil {
		t.Fatal("rotate:", err)
	}
	eventually(t, time.Minute, "the new version is active", func() string {
		if _, err := c.admin.Activate(ctx(t), "ci", wire.VersionVerb{Version: 2, Early: true, Comment: "the test does not wait for the lead"}); err != nil {
			return err.Error()
		}
		return ""
	})
	d.verified(c, "ci")
	d.certificates(c)

	c.createKey("lost", "")
	c.mustSign(c.nodes[1], "lost")
	if _, err := c.admin.Revoke(ctx(t), "lost", wire.Revoke{Reason: lifecycle.KeyCompromise}); err != nil {
		t.Fatal("revoke:", err)
	}
	for _, n := range c.nodes {
		if s, err := c.sign(n, "lost", "again"); err == nil {
			t.Fatalf("%s signed with a revoked key: %+v", n.name, s)
		}
	}

	for _, n := range c.nodes {
		n.stop(t)
	}
	for _, n := range c.nodes {
		n.start(t)
	}
	for _, n := range c.nodes {
		c.waitReady(n, "?for=sign")
	}
	d.verified(c, "ci")

	d.away(c.nodes[0])
	eventually(t, time.Minute, "the first node misses its token", func() string {
		if _, err := c.sign(c.nodes[0], "ci", "into the void"); err == nil {
			return "it signs"
		}
		return ""
	})
	d.back()
	eventually(t, time.Minute, "all nodes sign again", func() string {
		for _, n := range c.nodes {
			if _, err := c.sign(n, "ci", "once more"); err != nil {
				return n.name + ": " + err.Error()
			}
		}
		return ""
	})
	d.verified(c, "ci")
	return c
}

// verified signs on each node and lets openssl verify it.
func (d device) verified(c *lab, key string) {
	t := c.t
	t.Helper()
	for _, n := range c.nodes {
		s := c.mustSign(n, key)
		pem, err := c.admin.Export(ctx(t), key, client.Query(wire.QueryFormat, "pem"), client.Query(wire.QueryNode, n.name), client.Query(wire.QueryVersion, fmt.Sprint(s.Version)))
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		public, sig, text := filepath.Join(dir, "public"), filepath.Join(dir, "sig"), filepath.Join(dir, "text")
		for file, content := range map[string][]byte{public: pem, sig: s.Signature, text: []byte("message for " + key)} {
			if err := os.WriteFile(file, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out, err := exec.Command("openssl", "dgst", "-sha256", "-verify", public, "-signature", sig, text).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "Verified OK") {
			t.Fatalf("openssl about a signature of %s: %s %v", n.name, out, err)
		}
	}
}

// certificates issues two, revokes one, and asks openssl by CRL and by OCSP.
func (d device) certificates(c *lab) {
	t := c.t
	t.Helper()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	env := []string{"CHANCERY_ADDRS=" + c.nodes[0].api + "," + c.nodes[1].api, "CHANCERY_CA=" + c.path("ca.pem"),
		"CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	must(t, env, "issuer", "create", "web", "--owner", "pki@example.com", "--reason", "test")
	for _, name := range []string{"good", "bad"} {
		eventually(t, time.Minute, "a certificate", func() string {
			if r := run(t, env, "cert", "issue", "--issuer", "web", "--profile", "server", "--ttl", "48h", "--dns", name+".example.com", "--out", at(name+".pem"), "--key-out", at(name+".key")); r.code != 0 {
				return r.stderr
			}
			return ""
		})
	}
	must(t, env, "issuer", "show", "web", "--roots", at("root.pem"))
	must(t, env, "cert", "revoke", at("bad.pem"), "--reason", "superseded")

	openssl := func(line string) string { // what it says, whatever its exit code
		cmd := exec.Command("bash", "-c", line)
		cmd.Dir = dir
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	for name, want := range map[string][2]string{"good": {"good.pem: OK", "good.pem: good"}, "bad": {"certificate revoked", "bad.pem: revoked"}} {
		eventually(t, 20*time.Second, "openssl knows by the CRL that "+name+" is "+want[0], func() string {
			out := openssl(fmt.Sprintf("curl -sf -o crls.pem http://%s/crl/web.pem && openssl verify -crl_check_all -CRLfile crls.pem -CAfile root.pem -untrusted %s.pem %[2]s.pem", c.nodes[1].public, name))
			if !strings.Contains(out, want[0]) {
				return out
			}
			return ""
		})
		eventually(t, 20*time.Second, "openssl knows by OCSP that "+name+" is "+want[1], func() string {
			out := openssl(fmt.Sprintf(`sed '1,/END CERTIFICATE/d' %s.pem > ca.pem && openssl ocsp -CAfile root.pem -issuer ca.pem -cert %[1]s.pem -url "$(openssl x509 -in %[1]s.pem -noout -ocsp_uri | head -n 1)"`, name))
			if !strings.Contains(out, want[1]) || !strings.Contains(out, "Response verify OK") {
				return out
			}
			return ""
		})
	}
}
