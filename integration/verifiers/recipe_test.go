//go:build clients

package verifiers

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

// The keys and the test identity of the verifier guide.
const (
	x509CA       = "tls"
	sshCA        = "people"
	jwtKey       = "sessions"
	testIdentity = "chancery-probe"
)

// verdictTimeout is far above the two minutes that a revocation should take, to allow for a busy machine.
const verdictTimeout = 8 * time.Minute

// TestRecipes runs all servers of the verifier guide side by side. After a leak, it only revokes and waits.
// Its cases take turns, because a probe that is starved of CPU misses its test.
func TestRecipes(t *testing.T) {
	t.Run("leak", func(t *testing.T) {
		f := startFleet(t, startCluster(t), onlineRoot, false)
		f.checkTestIdentityIsHarmless()
		f.leak(f.issue("alice", x509CA, sshCA, jwtKey))
	})
	t.Run("rotated", func(t *testing.T) {
		f := startFleet(t, startCluster(t), onlineRoot, false)
		previous := f.issue("alice", x509CA, sshCA)
		for _, key := range []string{x509CA, sshCA} {
			f.cluster.run("key", "rotate", key, "--wait", "published", "--timeout", "5m")
			f.cluster.until("key", "activate", key, "--early", "--comment", "the servers have the key", "--wait", "fenced")
		}
		t.Log("certificates of the new keys:")
		f.leak(f.issue("alice", x509CA, sshCA))
		t.Log("certificates of the previous keys:")
		f.leak(previous, "etcd") // it reads only the first CRL
	})
	t.Run("production", func(t *testing.T) {
		f := startFleet(t, startCluster(t), offlineRoot, false)
		f.leak(f.issue("alice", x509CA, sshCA, jwtKey))
	})
	t.Run("node down", func(t *testing.T) {
		f := startFleet(t, startCluster(t), onlineRoot, false)
		leaked := f.issue("alice", x509CA, sshCA, jwtKey)
		f.cluster.kill(1) // the first address in each context file, and usually the leader
		f.leak(leaked)
	})
	t.Run("no setting", func(t *testing.T) {
		f := startFleet(t, startCluster(t), onlineRoot, true)
		var all []string
		for _, r := range guideRecipes {
			all = append(all, r.consumer)
		}
		f.leak(f.issue("alice", x509CA, sshCA, jwtKey), all...)
	})
}

var ownerFlags = []string{"--owner", "pki@example.com", "--reason", "the guide's recipes"}

func onlineRoot(c *cluster) {
	c.until(append([]string{"issuer", "create", x509CA, "--custody", "shared", "--no-escrow"}, ownerFlags...)...)
}

// offlineRoot applies the configuration of the installation guide, which also requires signed changes.
func offlineRoot(c *cluster) {
	if err := os.WriteFile(c.path("passphrase"), []byte("a passphrase for tests\n"), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.run("ceremony", "init", "kit", "--name", "Example Root CA", "--permit-dns", "example.com", "--permit-dns", serverName, "--password-file", "passphrase")
	c.run("cluster", "bootstrap", "prod", "--kit", "kit.pub", "--peers", address(1), "--tls-host", clusterName, "--no-wait") // for escrow.pub
	c.until("cluster", "set", "signed_changes=required")
	c.until(append([]string{"issuer", "create", x509CA, "--external", "--custody", "shared", "--escrow", "prod/escrow.pub",
		"--permit-dns", "example.com", "--permit-dns", serverName}, ownerFlags...)...)
	c.run("ceremony", "request", "--out", "request")
	c.run("ceremony", "run", "request", "--kit", "kit", "--out", "response", "--yes", "--password-file", "passphrase")
	c.run("ceremony", "deliver", "response")
	c.until("cluster", "set", "tls_issuer="+x509CA, "tls_names="+clusterName)
}

// A credential is a certificate with its private key, or a JWT.
type credential struct {
	name      string // of its holder
	file, key string
}

// credentials has one credential for each of some keys.
type credentials map[string]credential

// A fleet is a cluster with one machine for each recipe.
type fleet struct {
	t        *testing.T
	cluster  *cluster
	machines []*machine
	broken   bool              // the servers lack their revocation settings
	clients  map[string]func() // stops the valid client of a consumer
}

func startFleet(t *testing.T, c *cluster, createCA func(*cluster), broken bool) *fleet {
	f := &fleet{t: t, cluster: c, broken: broken, clients: map[string]func(){}}
	createCA(c)
	c.until(append([]string{"key", "create", sshCA, "--purpose", "ssh", "--custody", "shared", "--no-escrow"}, ownerFlags...)...)
	c.until(append([]string{"key", "create", jwtKey, "--purpose", "token"}, ownerFlags...)...)
	profile := `usage = ["ssh-login"]` + "\n" + `names = [{ requester = "role:admin", logins = ["*"] }]` + "\n"
	if err := os.WriteFile(c.path("logins.toml"), []byte(profile), 0o600); err != nil {
		t.Fatal(err)
	}
	c.until("profile", "set", "ssh-login", "--file", "logins.toml")
	valid := f.issue("alice", x509CA, sshCA, jwtKey)

	for _, r := range guideRecipes {
		m := newMachine(t, c, r, broken)
		c.until("cert", "issue", "--issuer", x509CA, "--dns", serverName, "--out", m.file("server.pem"), "--key-out", m.file("server.key"), "--root-out", m.file("root.pem"))
		m.enrol(t)
		m.startAgent(t)
		m.startServer(t, valid[r.key])
		f.machines = append(f.machines, m)
	}
	t.Cleanup(func() { // before the servers stop
		for _, stop := range f.clients {
			stop()
		}
	})
	for _, m := range f.machines {
		f.clients[m.recipe.consumer] = m.keepLoggingIn(t, valid[m.recipe.key])
	}
	for _, m := range f.machines {
		f.awaitFirstProbe(m)
	}
	return f
}

// awaitFirstProbe waits until the probe of a machine has seen its server accept the test identity.
func (f *fleet) awaitFirstProbe(m *machine) {
	f.t.Helper()
	err := testcluster.Poll(f.t.Context(), verdictTimeout, 2*time.Second, func() error {
		out, err := f.cluster.try("consumer", "show", m.recipe.consumer, "-o", "json")
		if err != nil {
			return err
		}
		var consumer wire.ConsumerView
		if err := json.Unmarshal([]byte(out), &consumer); err != nil {
			return err
		}
		instances := consumer.Keys[0].Instances
		if len(instances) == 0 || !strings.HasPrefix(instances[0].Probe, "accept") {
			return fmt.Errorf("%s has not accepted the test identity: %+v", m.recipe.heading, instances)
		}
		return nil
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) issue(name string, keys ...string) credentials {
	c, dir, issued := f.cluster, f.t.TempDir(), credentials{}
	for _, key := range keys {
		base := dir + "/" + key
		switch key {
		case x509CA:
			issued[key] = credential{name, base + ".pem", base + ".key"}
			c.until("cert", "issue", "--issuer", key, "--profile", "client", "--cn", name, "--out", base+".pem", "--key-out", base+".key")
		case sshCA:
			issued[key] = credential{name, base + "-cert.pub", base}
			if _, err := testcluster.Output(exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", base), nil); err != nil {
				f.t.Fatal(err)
			}
			c.until("ssh", "sign", key, "--public-key", base+".pub", "--login", name)
		case jwtKey:
			issued[key] = credential{name: name, file: base + ".jwt"}
			audience := "api"
			if name == testIdentity {
				audience = testIdentity
			}
			if err := os.WriteFile(base+".json", fmt.Appendf(nil, `{"sub": %q, "aud": %q}`, name, audience), 0o600); err != nil {
				f.t.Fatal(err)
			}
			if err := os.WriteFile(base+".jwt", []byte(c.until("jwt", "sign", key, "--claims", base+".json", "--ttl", "1h")), 0o600); err != nil {
				f.t.Fatal(err)
			}
		}
	}
	return issued
}

// checkTestIdentityIsHarmless checks that no server treats the test identity like a real user.
func (f *fleet) checkTestIdentityIsHarmless() {
	issued := f.issue(testIdentity, x509CA, sshCA, jwtKey)
	for _, m := range f.machines {
		if m.login(issued[m.recipe.key]) == nil {
			f.t.Errorf("%s gives the test identity the access of a user", m.recipe.heading)
		}
	}
}

// leak revokes credentials, and waits for the report on each machine that verifies them. The given
// consumers must keep accepting them, and all others must become tested.
func (f *fleet) leak(leaked credentials, accepting ...string) {
	t, c := f.t, f.cluster
	machines := slices.DeleteFunc(slices.Clone(f.machines), func(m *machine) bool { return leaked[m.recipe.key].file == "" })
	for _, m := range machines {
		if err := m.login(leaked[m.recipe.key]); err != nil {
			t.Fatalf("%s, before the revocation: %v", m.recipe.heading, err)
		}
	}

	revokedAt, selections := map[string]time.Time{}, map[string][]string{}
	for key, credential := range leaked {
		revokedAt[key], selections[key] = time.Now(), []string{"--cert", credential.file}
		switch key {
		case x509CA:
			c.until("cert", "revoke", credential.file, "--reason", "keyCompromise")
		case sshCA:
			c.until("ssh", "revoke", credential.file, "--reason", "keyCompromise")
		case jwtKey:
			selections[key] = []string{"--key", key}
			f.replaceJWTKey()
		}
	}

	var judging sync.WaitGroup
	defer judging.Wait()
	err := testcluster.Poll(t.Context(), verdictTimeout, 2*time.Second, func() error {
		var pending []error
		for key, selection := range selections {
			rows, err := c.verifiers(selection...)
			pending = append(pending, err)
			waiting := false
			machines = slices.DeleteFunc(machines, func(m *machine) bool {
				if m.recipe.key != key {
					return false
				}
				row := rows[m.recipe.consumer]
				if !isProbeVerdict(row, slices.Contains(accepting, m.recipe.consumer)) {
					waiting = true
					pending = append(pending, fmt.Errorf("%s is %s: %s", m.recipe.heading, row.State, row.Detail))
					return false
				}
				t.Logf("%-13s %s after %s", m.recipe.heading, row.State, time.Since(revokedAt[key]).Round(time.Second))
				judging.Go(func() { f.compare(m, row, leaked[key]) })
				return true
			})
			if !waiting {
				delete(selections, key)
			}
		}
		return errors.Join(pending...)
	})
	if err != nil {
		t.Error(err)
	}
}

// isProbeVerdict reports whether a row is final. A correct server can accept a revoked certificate until
// its reload has finished, and a machine also trusts one while it has an older list.
func isProbeVerdict(row wire.Verifier, wantAcceptance bool) bool {
	accepted := row.State == lifecycle.VerifierTrusts && strings.Contains(row.Detail, "the running service accepted")
	return row.State == lifecycle.VerifierTested || (wantAcceptance && accepted)
}

// compare checks a row of the report against the server's own client.
func (f *fleet) compare(m *machine, row wire.Verifier, leaked credential) {
	err := m.login(leaked)
	if accepts := err == nil; accepts != (row.State == lifecycle.VerifierTrusts) {
		f.t.Errorf("%s is %s (%s), but a login with the leaked credential returned: %v", m.recipe.heading, row.State, row.Detail, err)
	}
}

// replaceJWTKey also gives the valid client a JWT of the new key, once the service has that.
func (f *fleet) replaceJWTKey() {
	m := f.machines[slices.IndexFunc(f.machines, func(m *machine) bool { return m.recipe.key == jwtKey })]
	f.clients[m.recipe.consumer]()
	f.cluster.until("key", "replace", jwtKey, "--emergency", "--reason", "keyCompromise")
	if f.broken { // it never gets the new key
		return
	}
	valid := f.issue("alice", jwtKey)[jwtKey]
	eventually(f.t, func() error { return m.login(valid) })
	f.clients[m.recipe.consumer] = m.keepLoggingIn(f.t, valid)
}
