//go:build clients && linux

package failover

import (
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestReplaceEveryNode replaces n1 to n3 with nodes at other addresses. Every client has only the
// address of n1 and the CA file that init wrote.
func TestReplaceEveryNode(t *testing.T) {
	c := newCluster(t)
	c.must(c.command("", "sh", "-ec", `
		openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:3072 -out escrow.key && openssl pkey -in escrow.key -pubout -out escrow.pub
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=stable -keyout stable-ca.key -out stable-ca.pem
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -CA stable-ca.pem -CAkey stable-ca.key \
			-addext basicConstraints=CA:false -addext subjectAltName=DNS:localhost -keyout stable.key -out stable.pem`))
	c.config = fmt.Sprintf("[tls]\nbrowser_cert = '%s'\nbrowser_key = '%s'\n", c.path("stable.pem"), c.path("stable.key"))
	c.initialize()
	originalCA := c.read("admin/ca.pem")
	c.join(2, "--voter", "--signer")
	c.join(3, "--voter", "--signer")
	c.write("policy.json", `{"lead": "2s", "jwks_max_age": "1s"}`)
	for name, purpose := range map[string]string{"ci": "artifact", "people": "ssh"} {
		c.admin(append([]string{"key", "create", name, "--purpose", purpose, "--policy", "policy.json"}, ownerFlags...)...)
	}
	c.admin(append([]string{"issuer", "create", "corp", "--custody", "shared", "--escrow", "escrow.pub", "--permit-dns", "corp.test"}, ownerFlags...)...)
	c.admin("key", "export", "corp", "--format", "escrow", "--out", "corp.escrow")
	c.admin("cert", "issue", "--issuer", "corp", "--dns", "db.corp.test", "--ttl", "3m", "--out", "db.pem", "--key-out", "db.key")
	c.admin("consumer", "register", "app", "--owner", "ops@example.test", "--key", "ci", "--out", "app.enrolment")
	c.admin("cluster", "set", "signed_changes=required")

	first := []string{"--addr", ip(1) + ":7600", "--ca", "admin/ca.pem"}
	credential := []string{"--cert", "admin/admin.crt", "--cert-key", "admin/admin.key"}
	c.must(c.as("app", slices.Concat(first, []string{"consumer", "enrol", "app", "--enrolment", "app.enrolment", "--out", "app.token"})...))
	c.background("consumer", c.as("app", slices.Concat(first, []string{"--token-file", "app.token", "consumer", "run", "app", "--out", "app.jwks", "--every", "1s"})...))
	c.background("renew", c.as("db", slices.Concat(first, []string{"cert", "renew", "db.pem", "--key-file", "db.key", "--daemon", "--ttl", "3m", "--renew-at", "5%"})...))
	c.background("agent", c.as("dana", slices.Concat(first, credential, []string{"agent", "--ssh", "people", "--login", "admin", "--foreground", "--dir", c.path("agent")})...))
	sdk, err := client.New(client.Config{Addrs: []string{ip(1) + ":7600"}, CAFile: c.path("admin/ca.pem"), CertFile: c.path("admin/admin.crt"), KeyFile: c.path("admin/admin.key")})
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close()
	stopSigning := signContinuously(t, sdk)
	defer stopSigning()

	for old := 1; old <= 3; old++ {
		c.lead(old + 1) // a leader cannot be replaced
		c.replace(old, old+3)
		node := fmt.Sprint("n", old+3)
		c.admin("key", "share", "corp", "--node", node, "--request", node+".request")
		c.admin("key", "rewrap", node+".request", "--file", "corp.escrow", "--escrow-key", "escrow.key", "--out", node+".envelope")
		c.admin("key", "share", "corp", "--node", node, "--envelope", node+".envelope")
		for _, service := range []string{"app", "db", "dana"} {
			c.eventually(service+" learns of "+node, func() error { return c.cacheContains(service, `"`+node+`"`) })
		}
	}
	stopSigning()

	sign := []string{"sign", "ci", "--in", "message", "--out", "-"}
	c.admin(sign...)
	c.admin("key", "status", "ci")
	if _, err := sdk.KeyStatus(t.Context(), "ci"); err != nil {
		t.Error(err)
	}
	before := c.read("db.pem")
	c.eventually("the daemon renews", func() error { return failIf(c.read("db.pem") == before, "the certificate is the same") })
	before = c.read("app.jwks")
	c.admin("key", "rotate", "ci")
	c.eventually("the consumer installs the new version", func() error { return failIf(c.read("app.jwks") == before, "the JWKS is the same") })
	c.eventually("the agent gets a certificate", func() error {
		out, err := run(c.command("", "sh", "-ec", "SSH_AUTH_SOCK=$(find agent -type s) ssh-add -L"))
		return errors.Join(err, failIf(!strings.Contains(out, "-cert-v01@openssh.com"), out))
	})

	// A client that was never used follows the chain from n1, given any address that still works.
	offline := slices.Concat([]string{"--addr", ip(5) + ":7600", "--ca", "admin/ca.pem"}, credential, sign)
	c.must(c.as("offline", offline...))
	if c.read("admin/ca.pem") != originalCA {
		t.Error("the CA file was modified")
	}

	// A compromised node's CA drops out. It is the leader, so it may have issued the others' certificates.
	c.lead(4)
	compromised := sdk.Members()[slices.IndexFunc(sdk.Members(), func(m wire.Member) bool { return m.Name == "n4" })]
	c.admin("node", "remove", "n4", "--compromised", "--keep-certificates", "--reason", "test", "--yes")
	c.eventually("the SDK drops the CA", func() error {
		_, err := sdk.WhoAmI(t.Context())
		return errors.Join(err, failIf(slices.ContainsFunc(sdk.NodeCAs(), func(ca *x509.Certificate) bool { return slices.Equal(ca.Raw, compromised.CA) }), "it is trusted"))
	})
	if c.cacheContains("admin", `"n4"`) == nil {
		t.Error("the admin's cache still has the compromised node")
	}

	// Without n1's statement there is no chain from the original CA file.
	c.admin("node", "remove", c.node(1).ID, "--compromised", "--keep-certificates", "--reason", "test", "--yes")
	if _, err := run(c.as("stranded", offline...)); err == nil || !strings.Contains(err.Error(), "chancery cluster ca --config") {
		t.Errorf("got %v, want an error with the command that exports the bundle", err)
	}

	// With tls.browser_cert, a name and a CA that never change are enough, also for curl.
	c.write("haproxy.cfg", balancerConfig(5, 6))
	c.background("haproxy", c.command("", "haproxy", "-db", "-f", "haproxy.cfg"))
	c.eventually("curl signs", func() error {
		_, err := run(c.command("", "curl", "-sSf", "--cacert", "stable-ca.pem", "--cert", "admin/admin.crt", "--key", "admin/admin.key", "--json", `{"message":"aGk="}`, "https://localhost:8000/v1/keys/ci/sign"))
		return err
	})
	stable := slices.Concat([]string{"--addr", "localhost:8000", "--ca", "stable-ca.pem"}, credential)
	c.must(c.as("stable", slices.Concat(stable, sign)...))
	for range 3 { // at least one is redirected to the leader
		c.must(c.as("stable", slices.Concat(stable, []string{"token", "create", "admin"})...))
	}
}

func failIf(failed bool, why string) error {
	if failed {
		return errors.New(why)
	}
	return nil
}

func (c *cluster) cacheContains(user, text string) error {
	files, err := filepath.Glob(c.path("config-" + user + "/members-*.json"))
	if err != nil || len(files) != 1 {
		return errors.Join(err, fmt.Errorf("cache files: %v", files))
	}
	return failIf(!strings.Contains(c.read(strings.TrimPrefix(files[0], c.dir)), text), "the cache lacks "+text)
}

// signContinuously fails the test for every signature that fails until stop is called.
func signContinuously(t *testing.T, sdk *client.Client) (stop func()) {
	quit := make(chan struct{})
	var signing sync.WaitGroup
	signing.Go(func() {
		for tick, n := time.Tick(50*time.Millisecond), 1; ; n++ {
			if _, err := sdk.Sign(t.Context(), "ci", wire.SignRequest{Message: []byte("hello")}); err != nil {
				t.Errorf("signature %d: %v", n, err)
			}
			select {
			case <-quit:
				t.Logf("the SDK requested %d signatures during the replacements", n)
				return
			case <-tick:
			}
		}
	})
	return sync.OnceFunc(func() {
		close(quit)
		signing.Wait()
	})
}
