//go:build clients && linux

package failover

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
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

func run(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w: %s%s", cmd.Args, err, out, &stderr)
	}
	return string(out), nil
}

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
	log, err := os.Create(c.path(name + ".log"))
	if err != nil {
		c.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		c.Fatal(err)
	}
	stop = func() {
		if cmd.ProcessState == nil {
			_ = cmd.Process.Signal(syscall.SIGTERM) // a removed node exits by itself
			_ = cmd.Wait()                          // with an error
		}
	}
	c.Cleanup(func() {
		stop()
		if text := c.read(name + ".log"); c.Failed() {
			c.Logf("the end of %s.log:\n%s", name, text[max(0, len(text)-1500):])
		}
		if err := log.Close(); err != nil {
			c.Error(err)
		}
	})
	return stop
}

func (c *cluster) eventually(what string, check func() error) {
	c.Helper()
	timeout, tick := time.After(90*time.Second), time.Tick(200*time.Millisecond)
	for err := check(); err != nil; err = check() {
		select {
		case <-timeout:
			c.Fatalf("%s: %v", what, err)
		case <-tick:
		}
	}
}

func (c *cluster) host(node int) string {
	if c.hidden {
		return fmt.Sprintf("n%d.test", node)
	}
	return ip(node)
}

func (c *cluster) configure(node int) (file string) {
	file = fmt.Sprintf("n%d.toml", node)
	ports := func(host string) string {
		return fmt.Sprintf("api = '%[1]s:7600'\npublic = '%[1]s:7601'\nnode = '%[1]s:7602'\ngossip = '%[1]s:7603'\n", host)
	}
	c.write(file, fmt.Sprintf("node_name = 'n%d'\ndata_dir = '%s'\n[keystore]\nkey_file = '%s'\n[listen]\nmetrics = 'off'\n%s[advertise]\n%s%s",
		node, c.path(fmt.Sprint("data", node)), c.path("seal.key"), ports(ip(node)), ports(c.host(node)), c.config))
	return file
}

func (c *cluster) serve(node int) {
	c.stop[node] = c.background(fmt.Sprint("n", node), c.inside("server", "--config", fmt.Sprintf("n%d.toml", node)))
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
