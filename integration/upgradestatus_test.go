//go:build upgrade

package integration

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestUpgradeByStatus upgrades a cluster that has the last release's default settings, and whose admin has
// only an API token. The admin then does nothing but what status says. As soon as status --check passes,
// the cluster must be safe. A service signs and renews with the release's CLI throughout.
func TestUpgradeByStatus(t *testing.T) {
	old := releaseBinary(t, releases[len(releases)-1].commit)

	t.Run("three nodes", func(t *testing.T) {
		c := startDefaultCluster(t, 3, old)
		c.rollTo(binary(t))
		// This admin starts during the day before the raise, and also goes back once.
		c.adminRuns("cluster", "set-kit")
		c.requireUnsafe()
		c.rollTo(old)
		c.mustRun(old, "principal", "add", "auditor", "--role", "auditor")
		c.rollTo(binary(t))
		c.followStatus()
		c.checkSafe()
	})
	t.Run("one node", func(t *testing.T) {
		c := startDefaultCluster(t, 1, old)
		c.rollTo(binary(t))
		c.requireUnsafe()
		c.adminRuns("cluster", "raise-format")
		c.followStatus()
		c.checkSafe()
	})
}

// defaultCluster is a lab with an admin's workstation, which has a saved context, and with one service.
type defaultCluster struct {
	*lab
	workstation string // the working directory of the admin's commands
	offsite     string // where the nodes upload their backups
	stopService func()

	// The service holds useKey during each command, and restart holds it while an only node is down.
	useKey sync.Mutex
}

const (
	adminTokenFile  = "admin.token"
	formerTokenFile = "former.token" // a copy of the admin's first token
)

func startDefaultCluster(t *testing.T, nodes int, old string) *defaultCluster {
	c := &defaultCluster{lab: startClusterOf(t, nodes, old), workstation: t.TempDir(), offsite: t.TempDir()}
	asFounder := []string{"--addr", c.nodes[0].api, "--ca", c.path("ca.pem"), "--cert", c.path("admin", "admin.crt"), "--cert-key", c.path("admin", "admin.key")}
	c.mustRun(old, append(asFounder, "principal", "add", "alice", "--role", "admin")...)
	c.mustRun(old, append(asFounder, "token", "create", "alice", "--ttl", "90d", "--out", adminTokenFile)...)
	c.mustRun(old, "context", "add", "prod", "--addr", c.nodes[0].api, "--ca", c.path("ca.pem"), "--token-file", adminTokenFile)
	c.mustRun(old, "principal", "revoke", "admin")
	c.write(formerTokenFile, c.read(adminTokenFile))

	// The issuing CA sorts before its root, so status lists it first.
	for _, create := range [][]string{
		{"issuer", "create", "root", "--root"},
		{"issuer", "create", "corp", "--parent", "root"},
		{"key", "create", "people", "--purpose", "ssh"},
		{"key", "create", "release", "--purpose", "artifact"},
		{"key", "create", "portal", "--purpose", "token"},
	} {
		c.mustRun(old, append(create, "--owner", "pki@example.test", "--reason", "upgrade test")...)
	}
	c.write("server.toml", c.mustRun(old, "profile", "show", "server", "-o", "toml").stdout+"[[terms.names]]\nrequester = \"web\"\ndns = [\"web.corp.test\"]\n")
	c.mustRun(old, "profile", "set", "server", "--file", "server.toml")
	c.mustRun(old, "principal", "add", "web", "--role", "signer:corp", "--role", "signer:people", "--role", "signer:release", "--role", "signer:portal")
	c.mustRun(old, "token", "create", "web", "--context-out", "web.context")
	c.write("message", "a release\n")
	c.write("claims.json", `{"sub": "web"}`)
	c.tool("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "user")
	c.mustRun(old, "--context", "./web.context", "cert", "issue", "--issuer", "corp", "--dns", "web.corp.test", "--out", "web.pem", "--key-out", "web.key")
	c.mustRun(old, "status", "--check")
	c.startService(old)
	return c
}

// startService uses every key until stopService. Any command that fails is an outage.
func (c *defaultCluster) startService(program string) {
	stop, rounds := make(chan struct{}), 0
	var slowest time.Duration
	var service sync.WaitGroup
	env := append(cleanEnv(), "CHANCERY_CONFIG_DIR="+c.t.TempDir(), "CHANCERY_CONTEXT=./web.context")
	service.Go(func() {
		for ; ; rounds++ {
			for _, args := range [][]string{
				{"sign", "release", "--in", "message"},
				{"cert", "renew", "web.pem"},
				{"ssh", "sign", "people", "user.pub"},
				{"jwt", "sign", "portal", "--claims", "claims.json", "--ttl", "5m"},
			} {
				c.useKey.Lock()
				cmd, began := exec.Command(program, args...), time.Now()
				cmd.Dir, cmd.Env = c.workstation, env
				if out, err := cmd.CombinedOutput(); err != nil {
					c.t.Errorf("the service's chancery %s: %v\n%s", strings.Join(args, " "), err, out)
				}
				slowest = max(slowest, time.Since(began))
				c.useKey.Unlock()
			}
			select {
			case <-stop:
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	})
	c.stopService = sync.OnceFunc(func() {
		close(stop)
		service.Wait()
		c.t.Logf("the service has used each key %d times; its slowest command took %s", rounds+1, slowest.Round(time.Millisecond))
	})
	c.t.Cleanup(c.stopService)
}

// rollTo restarts one node at a time with another program.
func (c *defaultCluster) rollTo(program string) {
	for _, n := range c.nodes {
		n.program = program
		c.restart(n)
	}
}

func (c *defaultCluster) restart(n *node) {
	if len(c.nodes) == 1 {
		c.useKey.Lock()
		defer c.useKey.Unlock()
	}
	n.stop(c.t)
	n.start(c.t)
	c.waitReady(n, "")
	c.adminRuns("node", "wait", n.name)
}

func (c *defaultCluster) requireUnsafe() {
	c.t.Helper()
	if r := c.run(binary(c.t), "status", "--check"); r.code != 1 {
		c.t.Fatalf("before the raise, status --check exits with %d: %s", r.code, r.stdout)
	}
}

// followStatus acts on the first problem, again and again, until status --check passes.
func (c *defaultCluster) followStatus() {
	var last wire.Problem
	deadline := time.Now().Add(5 * time.Minute)
	for c.run(binary(c.t), "status", "--check").code != 0 {
		var status wire.Status
		if err := json.Unmarshal([]byte(c.mustRun(binary(c.t), "status", "-o", "json").stdout), &status); err != nil {
			c.t.Fatal(err)
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("following status does not end: %+v", status.Problems)
		}
		if len(status.Problems) == 0 {
			continue
		}
		problem := status.Problems[0]
		if problem.Message == last.Message && problem.Hint == last.Hint { // its remedy takes a moment
			time.Sleep(time.Second)
			continue
		}
		c.t.Logf("status: %s [%s]\n  next: %s", problem.Message, problem.Code, problem.Hint)
		c.follow(problem)
		last = problem
	}
}

// hintCommand matches a command in a hint, and the node on which to run it.
var hintCommand = regexp.MustCompile(`(?:on (n\d): )?chancery ([^;,]+)`)

// follow runs the commands of a hint as they are printed. It skips only the alternatives for other
// situations, and the commands that never exit.
func (c *defaultCluster) follow(problem wire.Problem) {
	if problem.Code == "no_backup_node" || problem.Code == "backups_local" {
		c.uploadBackups()
		return
	}
	for step := range strings.SplitSeq(problem.Hint, "; ") {
		if strings.HasPrefix(step, "if ") || strings.HasSuffix(step, "--watch") {
			continue
		}
		for _, match := range hintCommand.FindAllStringSubmatch(step, -1) {
			args := strings.Fields(strings.ReplaceAll(match[2], "FILE", "from-hint.pem"))
			if i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == match[1] }); i >= 0 {
				c.nodes[i].must(append(args, "--config", c.nodes[i].config)...)
			} else {
				c.adminRuns(args...)
			}
		}
	}
}

// uploadBackups follows the hints that describe a change to the nodes' configuration.
func (c *defaultCluster) uploadBackups() {
	for _, n := range c.nodes[:min(2, len(c.nodes))] {
		config, err := os.ReadFile(n.config)
		if err != nil {
			c.t.Fatal(err)
		}
		if bytes.Contains(config, []byte("[backup]")) {
			continue
		}
		dir := filepath.Join(n.dir, "backups")
		config = fmt.Appendf(config, "[backup]\ndir = %q\nhook = [\"cp\", \"-t\", %q]\n", dir, c.offsite)
		if err := cmp.Or(os.Mkdir(dir, 0o700), os.WriteFile(n.config, config, 0o600)); err != nil {
			c.t.Fatal(err)
		}
		c.restart(n)
	}
}

// checkSafe first looks at what the nodes could still complete in the background.
func (c *defaultCluster) checkSafe() {
	t := c.t
	evidence := filepath.Join(c.workstation, "evidence")
	if err := os.CopyFS(evidence, os.DirFS(c.offsite)); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		if key, err := os.ReadFile(n.data("identity", "node.key")); err != nil || !bytes.Contains(key, []byte("ENCRYPTED")) {
			t.Errorf("the identity of %s is not encrypted: %v", n.name, err)
		}
		if guards, err := os.ReadDir(n.data() + "-guard"); len(guards) == 0 {
			t.Errorf("%s has no rollback guard: %v", n.name, err)
		}
	}
	c.write("stolen.token", c.read(adminTokenFile))
	for _, token := range []string{formerTokenFile, "stolen.token"} {
		r := c.run(binary(t), "--token-file", token, "principal", "add", "intruder", "--role", "admin")
		if r.code != 1 || !strings.Contains(r.stderr, "requires the caller's signature") {
			t.Errorf("an unsigned change with %s: exit %d: %s", token, r.code, r.stderr)
		}
	}
	c.adminRuns("principal", "add", "bob", "--role", "admin")
	c.checkTokenLifetime()

	c.adminRuns("issuer", "show", "root", "--roots", "roots.pem")
	c.write("people.pub", c.mustRun(binary(t), "key", "export", "people").stdout)
	c.adminRuns("key", "export", "release", "--version", "2", "--out", "release.pub")
	c.stopService()
	c.restoreOnNewNode(evidence)
	c.checkKeysSignAgain()
}

// checkTokenLifetime verifies that following status has not shortened the admin's access.
func (c *defaultCluster) checkTokenLifetime() {
	var me wire.WhoAmI
	if err := json.Unmarshal([]byte(c.mustRun(binary(c.t), "auth", "whoami", "-o", "json").stdout), &me); err != nil {
		c.t.Fatal(err)
	}
	if left := time.Until(me.ExpiresAt.Time()); left < 89*24*time.Hour {
		c.t.Errorf("the admin's token expires in %s, but the first one had 90 days", left)
	}
}

// restoreOnNewNode loses every node with its key store, and follows the runbook for a total loss.
func (c *defaultCluster) restoreOnNewNode(evidence string) {
	for _, n := range c.nodes {
		n.Kill()
		noPanic(c.t, n.name, n.Text())
	}
	lost := c.nodes
	c.nodes, c.named, c.program = nil, 0, binary(c.t)
	for _, n := range lost {
		if err := os.RemoveAll(n.dir); err != nil {
			c.t.Fatal(err)
		}
	}
	n := c.layOut()
	withKit := []string{"--kit", "lab-kit/kit", "--password-file", "lab-kit/kit.passphrase"}
	c.adminRuns(append([]string{"restore", "--rehearse", "--config", n.config, "--evidence", evidence}, withKit...)...)
	c.adminRuns(append([]string{"restore", "--config", n.config, "--evidence", evidence}, withKit...)...)
	c.startRestored(n)
	c.adminRuns("context", "add", "restored", "--addr", n.api, "--ca", c.path("ca.pem"), "--token-file", adminTokenFile)
	c.adminRuns("context", "use", "restored")
	c.adminRuns("cluster", "confirm-recovery", "--comment", "revocations checked")
	c.adminRuns("ceremony", "request", "--out", "request")
	c.adminRuns(append([]string{"ceremony", "run", "request", "--out", "response", "--yes"}, withKit...)...)
	c.adminRuns("ceremony", "deliver", "response")
	c.adminRuns("token", "create", "web", "--context-out", "restored.context")
}

// checkKeysSignAgain verifies new signatures with the public keys from before the loss.
func (c *defaultCluster) checkKeysSignAgain() {
	asService := func(args ...string) {
		c.t.Helper()
		c.adminRuns(append([]string{"--context", "./restored.context"}, args...)...)
	}
	asService("sign", "release", "--in", "message", "--out", "restored.sig")
	c.tool("openssl", "dgst", "-sha256", "-verify", "release.pub", "-signature", "restored.sig", "message")

	asService("ssh", "sign", "people", "user.pub")
	var signers strings.Builder
	for line := range strings.Lines(c.read("people.pub")) {
		signers.WriteString("web cert-authority " + line)
	}
	c.write("allowed_signers", signers.String())
	c.tool("ssh-keygen", "-Y", "sign", "-f", "user-cert.pub", "-n", "file", "message")
	c.tool("ssh-keygen", "-Y", "find-principals", "-f", "allowed_signers", "-s", "message.sig")

	// The certificates of every CA in a chain need a current CRL, including the service's from before the loss.
	asService("cert", "issue", "--issuer", "corp", "--dns", "web.corp.test", "--out", "restored.pem", "--key-out", "restored.key")
	c.adminRuns("cert", "revoke", "web.pem", "--reason", "superseded")
	var crls []byte
	for _, issuer := range []string{"root", "corp"} {
		_, pem, err := fetchBody(c.nodes[0].public, "/crl/"+issuer+".pem")
		if err != nil {
			c.t.Fatal(err)
		}
		crls = append(crls, pem...)
	}
	c.write("crls.pem", string(crls))
	verify := []string{"verify", "-crl_check_all", "-CRLfile", "crls.pem", "-CAfile", "roots.pem", "-untrusted"}
	c.tool("openssl", append(verify, "restored.pem", "restored.pem")...)
	if out, _ := c.tryTool("openssl", append(verify, "web.pem", "web.pem")...); !strings.Contains(out, "certificate revoked") {
		c.t.Errorf("openssl does not see the revocation of a certificate from before the loss: %s", out)
	}
}

// run runs a version of the CLI on the workstation.
func (c *defaultCluster) run(program string, args ...string) ended {
	c.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = c.workstation
	return finish(c.t, cmd, []string{"CHANCERY_CONFIG_DIR=" + filepath.Join(c.workstation, "config"), "SSH_AUTH_SOCK="}, cmd.Run)
}

func (c *defaultCluster) mustRun(program string, args ...string) ended {
	c.t.Helper()
	r := c.run(program, args...)
	if r.code != 0 {
		c.t.Fatalf("chancery %s: exit %d\n%s%s", strings.Join(args, " "), r.code, r.stdout, r.stderr)
	}
	return r
}

// adminRuns is mustRun with the new CLI.
func (c *defaultCluster) adminRuns(args ...string) {
	c.t.Helper()
	c.mustRun(binary(c.t), args...)
}

func (c *defaultCluster) tryTool(name string, args ...string) (string, error) {
	cmd := exec.Command(testenv.Tool(c.t, name), args...)
	cmd.Dir = c.workstation
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c *defaultCluster) tool(name string, args ...string) {
	c.t.Helper()
	if out, err := c.tryTool(name, args...); err != nil {
		c.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

func (c *defaultCluster) read(name string) string {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.workstation, name))
	if err != nil {
		c.t.Fatal(err)
	}
	return string(b)
}

func (c *defaultCluster) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.workstation, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}
