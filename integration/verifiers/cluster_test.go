//go:build clients

package verifiers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/integration/internal/testcluster"
)

// program is the binary under test: `make clients` names it.
func program(t *testing.T) string {
	t.Helper()
	path := os.Getenv("CHANCERY_PROGRAM")
	if path == "" {
		t.Fatal("CHANCERY_PROGRAM names no binary: run make clients")
	}
	return path
}

// cluster is three nodes, set up with `chancery init` and join tokens.
type cluster struct {
	t       *testing.T
	program string
	dir     string
	port    int // of the API; the public, node and gossip ports follow
	nodes   map[int]*testcluster.Process
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{t: t, program: program(t), dir: t.TempDir(), port: freePort(t, address(1), address(2), address(3), address(4)), nodes: map[int]*testcluster.Process{}}
	c.layOut(1)
	c.run("init", "--config", c.config(1), "--admin-out", c.path("admin"))
	c.start(1)
	for i := 2; i <= 3; i++ {
		c.join(i)
		c.until("node", "promote", fmt.Sprint("n", i))
	}
	c.run("cluster", "ca", "--out", c.path("admin", "ca.pem"))
	c.until("cluster", "set", "public_url="+c.publicURL())
	return c
}

// join lets one more node in: a member without a vote.
func (c *cluster) join(i int) {
	c.t.Helper()
	c.layOut(i)
	token := c.path("join.token")
	c.until("node", "token", "--out", token)
	c.run("join", "--config", c.config(i), "--token-file", token)
	if err := os.Remove(token); err != nil {
		c.t.Fatal(err)
	}
	c.start(i)
}

func (c *cluster) path(elem ...string) string {
	return filepath.Join(append([]string{c.dir}, elem...)...)
}
func (c *cluster) config(i int) string { return testcluster.ConfigFile(c.path(fmt.Sprint("n", i))) }
func (c *cluster) publicURL() string   { return fmt.Sprintf("http://%s:%d", clusterName, c.port+1) }
func (c *cluster) api(i int) string    { return fmt.Sprintf("https://%s:%d", nodeName(i), c.port) }

func (c *cluster) layOut(i int) {
	c.t.Helper()
	dir := filepath.Dir(c.config(i))
	config := testcluster.Config{Name: fmt.Sprint("n", i), Listen: testcluster.AddressesAt(address(i), c.port),
		Advertise: testcluster.AddressesAt(nodeName(i), c.port), Extra: fmt.Sprintf("[tls]\nhosts = [%q]\n", clusterName)}
	if err := config.Write(dir); err != nil {
		c.t.Fatal(err)
	}
	c.run("keystore", "create-key-file", filepath.Join(dir, testcluster.KeyFile))
}

// start runs a node until the test kills it, or ends.
func (c *cluster) start(i int) {
	c.t.Helper()
	c.nodes[i] = testcluster.Background(c.t, c.path(fmt.Sprintf("n%d.log", i)), exec.Command(c.program, testcluster.ServerArgs(c.config(i))...))
}

// kill ends a node as a power cut would.
func (c *cluster) kill(i int) { c.nodes[i].Kill() }

func (c *cluster) adminEnv() []string {
	return append(os.Environ(), "CHANCERY_ADDR="+strings.Join([]string{c.api(1), c.api(2), c.api(3)}, ","), "CHANCERY_CONFIG_DIR="+c.dir,
		"CHANCERY_CA="+c.path("admin", "ca.pem"), "CHANCERY_CERT="+c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY="+c.path("admin", "admin.key"))
}

// try runs a command line as the admin, from the cluster's folder.
func (c *cluster) try(args ...string) (string, error) {
	cmd := exec.Command(c.program, args...)
	cmd.Dir = c.dir
	cmd.Env = c.adminEnv()
	return testcluster.Output(cmd, nil)
}

func (c *cluster) run(args ...string) string {
	c.t.Helper()
	out, err := c.try(args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// until repeats a command until the cluster is ready for it.
func (c *cluster) until(args ...string) (out string) {
	c.t.Helper()
	eventually(c.t, func() (err error) {
		out, err = c.try(args...)
		return err
	})
	return out
}

// eventually waits until f has no complaint.
func eventually(t *testing.T, f func() error) {
	t.Helper()
	if err := testcluster.Poll(t.Context(), time.Minute, 100*time.Millisecond, f); err != nil {
		t.Fatal(err)
	}
}
