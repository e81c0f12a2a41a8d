//go:build upgrade

package integration

import (
	"bytes"
	"crypto/tls"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// release is a released version.
type release struct {
	commit string
	format uint64 // the newest that it knows
}

var releases = []release{
	{"4ffc078", 3},
	{"c7f3cb1", command.Format4},
	{"08e4196", command.Format5},
	{"b734c86", command.Format6},
	{"3b9723b", command.Format7},
	{"2726e297", command.Format8},
	{"5c5584c3", command.Format9},
}

// envReleases is the absolute path of a directory with each release's program as COMMIT/chancery.
// If it is not set, the tests build the programs.
const envReleases = "CHANCERY_INTEGRATION_RELEASES"

// TestUpgrade upgrades a cluster of the last release node by node, goes back to the release,
// and forth again, while callers work on keys and nodes are killed. Then it checks all
// that the callers were answered, and raises the format, which ends the way back.
// Finally it turns on protect_identity and signed_changes=required.
func TestUpgrade(t *testing.T) {
	useHardened(t, upgradeFrom(t, releases[len(releases)-1]))
}

func upgradeFrom(t *testing.T, r release) *lab {
	random := seeded(t)
	old := releaseBinary(t, r.commit)
	t.Logf("the release is built with %s, and the new version with %s", goVersionOf(t, old), goVersionOf(t, binary(t)))
	c := startClusterOf(t, 3, old)
	w := startWorkload(c, random)
	for round, to := range []struct{ version, program string }{{"the new version", binary(t)}, {"the release again", old}, {"the new version for good", binary(t)}} {
		for _, n := range c.nodes {
			settleFor(random, 3*time.Second)
			if random.IntN(3) == 0 {
				n.Kill() // as a machine that is switched off for the upgrade
			} else {
				n.stop(t)
			}
			n.program = to.program
			n.start(t)
			c.waitReady(n, "?for=sign")
			if random.IntN(3) == 0 { // both versions lead, and are killed
				leader := c.leader()
				leader.Kill()
				leader.start(t)
				c.waitReady(leader, "?for=sign")
			}
			createKeyWithRecentUnicode(t, c, fmt.Sprintf("unicode-%d-%s", round, n.name))
			signed := w.signatures()
			eventually(t, 20*time.Second, "signatures beside "+n.name+" with "+to.version, func() string {
				if w.signatures() < signed+30 {
					return "too few"
				}
				return ""
			})
		}
		t.Logf("%s runs everywhere, %s after the start", to.version, time.Since(w.start).Round(time.Second))
	}
	w.finish()
	w.check(t)
	if r.format == command.MaxFormat { // there is no format to raise
		return c
	}

	raiseAfterUpgrade(t, c, old)
	n := c.others(c.leader())[0]
	n.stop(t)
	n.program = old
	n.start(t)
	if code := n.wait(t, time.Minute); code == 0 {
		t.Error("the release started on a format that it cannot read")
	}
	n.program = binary(t)
	n.start(t)
	c.waitReady(n, "?for=sign")
	if _, err := c.admin.Status(ctx(t), client.At(n.api)); err != nil {
		t.Error(err)
	}
	return c
}

// raiseAfterUpgrade raises the format. The old and the new CLI keep working with their CA files.
func raiseAfterUpgrade(t *testing.T, c *lab, old string) {
	c.createKey("switch", "")
	for _, n := range c.nodes {
		c.mustSign(n, "switch")
	}
	useEveryNode := func(program, caFile string) {
		t.Helper()
		for _, n := range c.nodes {
			for _, args := range [][]string{{"key", "list"}, {"key", "status", "switch"}} {
				// The empty configuration directory has no cached CAs.
				env := append(c.adminEnvFor(n), "CHANCERY_CA="+caFile, "CHANCERY_PUBLIC=http://"+n.public, "CHANCERY_CONFIG_DIR="+t.TempDir())
				cmd := exec.Command(program, args...)
				if got := finish(t, cmd, env, cmd.Run); got.code != 0 {
					t.Errorf("%s %v on %s with %s: exit %d: %s", program, args, n.name, caFile, got.code, got.stderr)
				}
			}
		}
	}
	useEveryNode(binary(t), c.path("admin", "ca.pem"))
	if _, err := c.admin.RaiseFormat(ctx(t)); err != nil {
		t.Fatal(err)
	}
	c.createKey("raised", "")
	c.agree()
	for _, n := range c.nodes {
		c.mustSign(n, "switch")
		c.mustSign(n, "raised")
	}
	useEveryNode(old, c.path("ca.pem"))
	useEveryNode(binary(t), c.path("admin", "ca.pem"))
	useEveryNode(old, c.path("admin", "ca.pem"))
}

// useHardened turns both settings on, and then creates a key, signs, issues and revokes.
func useHardened(t *testing.T, c *lab) {
	for _, n := range c.nodes {
		n.stop(t)
		config, err := os.ReadFile(n.config)
		if err == nil {
			err = os.WriteFile(n.config, bytes.Replace(config, []byte("[keystore]\n"), []byte("[keystore]\nprotect_identity = true\n"), 1), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		n.start(t)
		c.waitReady(n, "?for=sign")
	}
	c.requireSignedChanges()
	c.createKey("hardened", "")
	for _, n := range c.nodes {
		c.mustSign(n, "hardened")
	}
	env, cert, key := c.adminEnvFor(c.nodes...), c.path("web.pem"), c.path("web.key")
	must(t, env, "issuer", "create", "hardened-ca", "--node", "n1", "--owner", "pki@example.test", "--reason", "upgrade test")
	must(t, env, "cert", "issue", "--issuer", "hardened-ca", "--dns", "web.corp.test", "--out", cert, "--key-out", key)
	must(t, env, "cert", "revoke", cert, "--reason", "keyCompromise")
	must(t, env, "key", "revoke", "hardened", "--reason", "keyCompromise", "--wait", "fenced")
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		awaitListed(t, n, pair.Leaf)
		c.mustRefuse(n, "hardened", "was revoked")
		c.checkHardened(n)
	}
}

// signatures that callers hold by now.
func (w *workload) signatures() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.signed)
}

// releaseBinary builds the release from this repository's history.
func releaseBinary(t *testing.T, release string) string {
	t.Helper()
	if prebuilt := os.Getenv(envReleases); prebuilt != "" {
		return filepath.Join(prebuilt, release, "chancery")
	}
	dir := t.TempDir()
	program := filepath.Join(dir, "chancery")
	build := exec.Command("../scripts/test/build-release", release, dir)
	build.Env = os.Environ()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s(a shallow clone lacks it: git fetch --unshallow)", release, err, strings.TrimSpace(string(out)))
	}
	return program
}

// createKeyWithRecentUnicode logs text that Go 1.26 and 1.27 quote differently. A node that encodes the
// event in another way than the majority stops.
func createKeyWithRecentUnicode(t *testing.T, c *lab, name string) {
	t.Helper()
	key := wire.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Owner: "lab@example.com", BusinessReason: "\"Unicode 16\" \U0001fae9"}
	if _, err := c.admin.CreateKey(ctx(t), key); err != nil {
		t.Fatal(err)
	}
}

func goVersionOf(t *testing.T, program string) string {
	t.Helper()
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	return info.GoVersion
}
