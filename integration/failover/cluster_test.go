//go:build clients && linux

package failover

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

var ownerFlags = []string{"--owner", "ops@example.test", "--reason", "test"}

// cluster runs node nI at 127.0.0.(10+I), on the default ports.
type cluster struct {
	*testing.T
	dir     string
	program string
	// hidden makes the nodes advertise names that only they and the admin can resolve.
	hidden bool
	config string // appended to each node's configuration
	stop   map[int]func()
}

func newCluster(t *testing.T) *cluster {
	interfaces, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	if slices.ContainsFunc(interfaces, func(i net.Interface) bool { return i.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp }) {
		t.Fatal("this test needs a network namespace with only loopback: run make clients-failover")
	}
	c := &cluster{T: t, dir: t.TempDir(), program: os.Getenv("CHANCERY_PROGRAM"), stop: map[int]func(){}}
	hosts := "127.0.0.1 localhost\n"
	for i := 1; i <= 9; i++ {
		hosts += fmt.Sprintf("%s n%d.test\n", ip(i), i)
	}
	c.write("hosts", hosts)
	c.write("message", "hello")
	return c
}

func ip(node int) string { return fmt.Sprintf("127.0.0.%d", 10+node) }

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) write(name, content string) {
	c.Helper()
	if err := os.WriteFile(c.path(name), []byte(content), 0o600); err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) read(name string) string {
	c.Helper()
	b, err := os.ReadFile(c.path(name))
	if err != nil {
		c.Fatal(err)
	}
	return string(b)
}

// command runs a program in the cluster's directory. Each user has its own contexts and cache.
func (c *cluster) command(user, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "CHANCERY_CONFIG_DIR=" + c.path("config-"+user)}
	return cmd
}

func (c *cluster) as(user string, args ...string) *exec.Cmd {
	return c.command(user, c.program, args...)
}

// inside runs chancery as the admin, where the nodes' names resolve.
func (c *cluster) inside(args ...string) *exec.Cmd {
	return c.command("admin", "unshare", append([]string{"--mount", "sh", "-ec", `mount --bind hosts /etc/hosts; exec "$@"`, "sh", c.program}, args...)...)
}

func run(cmd *exec.Cmd) (string, error) { return testcluster.Output(cmd, nil) }

func (c *cluster) must(cmd *exec.Cmd) string {
	c.Helper()
	out, err := run(cmd)
	if err != nil {
		c.Fatal(err)
	}
	return out
}

func (c *cluster) admin(args ...string) string { c.Helper(); return c.must(c.inside(args...)) }

// background starts a process, and returns a function that stops it.
func (c *cluster) background(name string, cmd *exec.Cmd) (stop func()) {
	c.Helper()
	p := testcluster.Background(c.T, c.path(name+".log"), cmd)
	stop = func() {
		p.Signal(syscall.SIGTERM)
		_, _ = p.Wait(context.Background()) // a removed node exits by itself, with an error
	}
	c.Cleanup(stop)
	return stop
}

func (c *cluster) eventually(what string, check func() error) {
	c.Helper()
	if err := testcluster.Poll(c.Context(), 90*time.Second, 200*time.Millisecond, check); err != nil {
		c.Fatalf("%s: %v", what, err)
	}
}

func (c *cluster) host(node int) string {
	if c.hidden {
		return fmt.Sprintf("n%d.test", node)
	}
	return ip(node)
}

func (c *cluster) configure(node int) (file string) {
	name := fmt.Sprint("n", node)
	config := testcluster.Config{Name: name, Listen: testcluster.AddressesAt(ip(node), 7600), Advertise: testcluster.AddressesAt(c.host(node), 7600),
		KeyStore: fmt.Sprintf("key_file = %q", c.path("seal.key")), Extra: c.config}
	if err := config.Write(c.path(name)); err != nil {
		c.Fatal(err)
	}
	return testcluster.ConfigFile(name)
}

func (c *cluster) serve(node int) {
	name := fmt.Sprint("n", node)
	c.stop[node] = c.background(name, c.inside(testcluster.ServerArgs(testcluster.ConfigFile(name))...))
}

// initialize starts n1, and gives the admin a context with only its address and its CA.
func (c *cluster) initialize() {
	c.admin("keystore", "create-key-file", "seal.key")
	c.admin("init", "--config", c.configure(1), "--admin-out", "admin")
	c.serve(1)
	c.admin("context", "add", "prod", "--addr", c.host(1)+":7600", "--ca", "admin/ca.pem", "--cert", "admin/admin.crt", "--cert-key", "admin/admin.key")
	c.eventually("n1 is ready", func() error { _, err := run(c.inside("node", "wait", "n1")); return err })
}

func (c *cluster) join(node int, tokenFlags ...string) {
	c.Helper()
	token := fmt.Sprintf("n%d.token", node)
	c.admin(append([]string{"node", "token", "--out", token}, tokenFlags...)...)
	c.admin("join", "--config", c.configure(node), "--token-file", token)
	c.serve(node)
	c.eventually("the node is a voter", func() error {
		if n := c.node(node); !slices.Contains(n.Roles, "voter") || !slices.Contains(n.Roles, "signer") {
			return fmt.Errorf("roles are %v", n.Roles)
		}
		return nil
	})
}

func (c *cluster) replace(old, node int) {
	c.Helper()
	c.join(node, "--replace", fmt.Sprint("n", old))
	c.eventually("the old node is removed", func() error {
		if n := c.node(old); n.Status != lifecycle.Removed {
			return fmt.Errorf("it is %s", n.Status)
		}
		return nil
	})
	c.stop[old]()
}

func (c *cluster) lead(node int) {
	c.Helper()
	c.eventually("leadership moves", func() error {
		if c.node(node).Leader {
			return nil
		}
		_, err := run(c.inside("node", "transfer-leader", fmt.Sprint("n", node)))
		return err
	})
}

func (c *cluster) node(node int) wire.Node {
	c.Helper()
	var list wire.List[wire.Node]
	if err := json.Unmarshal([]byte(c.admin("node", "list", "-o", "json")), &list); err != nil {
		c.Fatal(err)
	}
	for _, n := range list.Items {
		if n.Name == fmt.Sprint("n", node) {
			return n
		}
	}
	return wire.Node{Status: lifecycle.Removed}
}
