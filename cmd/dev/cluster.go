package dev

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// Cluster is a running development cluster.
type Cluster struct {
	Options
	version  string
	configs  []daemon.Config
	nodes    []*process
	release  []func() // release the ports that are reserved for a node
	claims   []net.PacketConn
	stopping chan struct{}
	stopOnce sync.Once
}

const (
	setupTimeout = 2 * time.Minute
	endGrace     = 15 * time.Second
)

// Run starts the cluster, and calls ready once every node can sign and the env file is
// written. It runs until ctx ends or `chancery dev stop`.
func Run(ctx context.Context, o Options, version string, ready func()) (err error) {
	if err := o.check(); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return fmt.Errorf("make the directory: %w", err)
	}
	control, err := o.listenControl()
	if err != nil {
		return err
	}
	defer control.Close()
	c := &Cluster{Options: o, version: version, stopping: make(chan struct{})}
	if err := os.Remove(o.env()); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("remove the old env file: %w", err)
	}
	defer func() {
		err = errors.Join(err, c.end())
		for _, u := range c.claims {
			err = errors.Join(err, u.Close())
		}
	}()
	timeout := setupTimeout
	if o.Demo {
		timeout += DemoTimeout
	}
	setup, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := c.setUp(setup); err != nil {
		return fmt.Errorf("%w\nthe nodes' logs are in %s", err, filepath.Join(o.Dir, "n*", "log"))
	}
	go c.serveControl(control)
	ready()
	select {
	case <-ctx.Done():
	case <-c.stopping:
	}
	return nil
}

// setUp starts every node, founds the cluster if it is new, and writes the env file last.
func (c *Cluster) setUp(ctx context.Context) error {
	if err := c.prepareKeyStores(); err != nil {
		return err
	}
	given := map[string]bool{}
	for i := 1; i <= c.Nodes; i++ {
		if err := c.layOut(i, given); err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Join(c.node(i), daemon.DevelopmentBackupDir), 0o700); err != nil {
			return fmt.Errorf("create the backup directory of %s: %w", nodeName(i), err)
		}
		conf, err := daemon.LoadConfig(c.config(i), nil)
		if err != nil {
			return err
		}
		if c.ESTLabel != "" && !slices.Contains(conf.EST.Labels, c.ESTLabel) {
			return fmt.Errorf("--est applies only to a new cluster: set listen.est and est.labels in %s, or choose another --dir", c.config(i))
		}
		addrs := []string{conf.Listen.API, conf.Listen.Public, conf.Listen.Node, conf.Listen.Gossip, conf.Listen.Metrics}
		for _, addr := range []string{conf.Listen.Vault, conf.Listen.EST} {
			if addr != "off" {
				addrs = append(addrs, addr)
				c.claims = append(c.claims, claim(addr)...)
			}
		}
		for _, addr := range addrs {
			given[addr] = true // perhaps from an earlier run
		}
		c.claims = append(c.claims, claim(conf.Listen.API, conf.Listen.Public, conf.Listen.Node, conf.Listen.Metrics)...)
		release := hold(addrs)
		defer release()
		c.release = append(c.release, release)
		c.configs = append(c.configs, conf)
		c.nodes = append(c.nodes, &process{options: &c.Options, number: i})
	}
	if err := c.found(ctx); err != nil {
		return err
	}
	admin, err := c.adminClient()
	if err != nil {
		return err
	}
	defer admin.Close()
	for i := 1; i <= c.Nodes; i++ {
		if err := c.bring(ctx, admin, i); err != nil {
			return err
		}
	}
	for i := range c.nodes {
		if err := c.waitReady(ctx, i, "?for=sign"); err != nil {
			return err
		}
	}
	if err := c.people(ctx, admin); err != nil { // a node that is starting refuses connections
		return err
	}
	if c.Demo {
		if err := c.createDemoCA(ctx, admin); err != nil {
			return fmt.Errorf("create the certificate authority %s: %w; to start without it, pass --demo=false", DemoIssuer, err)
		}
	}
	return c.writeEnv(ctx, admin)
}

// found runs init for the first node, once.
func (c *Cluster) found(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(c.admin(), "admin.key")); err == nil {
		return nil
	}
	c.Say("founding the cluster on n1")
	if err := c.selectToken(1); err != nil {
		return err
	}
	if _, err := daemon.InitWithKit(ctx, c.configs[0], c.throwawayKit, c.admin(), c.version, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	return nil
}

// bring starts a node. If it is not a member yet, it joins first and is then promoted.
func (c *Cluster) bring(ctx context.Context, admin *client.Client, i int) error {
	fresh := i > 1 && !exists(filepath.Join(c.configs[i-1].DataDir, "identity", "membership.json"))
	if fresh {
		c.Say("joining %s", nodeName(i))
		if err := c.join(ctx, admin, i); err != nil {
			return err
		}
	}
	c.release[i-1]()
	if err := c.nodes[i-1].start(); err != nil {
		return err
	}
	if i == 1 && exists(filepath.Join(c.node(min(2, c.Nodes)), "data", "identity", "membership.json")) {
		return nil // it cannot lead without the others
	}
	if fresh {
		if _, err := admin.Promote(ctx, nodeName(i), wire.Promote{Voter: true, Signer: true}); err != nil {
			return fmt.Errorf("promote %s: %w", nodeName(i), err)
		}
	}
	if i == 1 || fresh {
		return c.waitReady(ctx, i-1, "")
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (c *Cluster) join(ctx context.Context, admin *client.Client, i int) error {
	t, err := admin.CreateJoinToken(ctx, wire.CreateJoinToken{})
	for err == nil && t.Token == "" { // the answer with the secret was lost, and a repeated request does not return it
		t, err = admin.CreateJoinToken(ctx, wire.CreateJoinToken{})
	}
	if err != nil {
		return fmt.Errorf("make a join token: %w", err)
	}
	path := filepath.Join(c.node(i), "join-token")
	if err := os.WriteFile(path, []byte(t.Token+"\n"), 0o600); err != nil {
		return fmt.Errorf("write the join token: %w", err)
	}
	defer os.Remove(path)
	if err := c.selectToken(i); err != nil {
		return err
	}
	_, err = daemon.Join(ctx, c.configs[i-1], daemon.JoinRequest{TokenFile: path, Version: c.version})
	return err
}

func (c *Cluster) adminClient() (*client.Client, error) {
	var addrs []string
	for _, conf := range c.configs {
		addrs = append(addrs, conf.Advertise.API)
	}
	ca := filepath.Join(c.admin(), "ca.pem")
	if exists(c.ca()) {
		ca = c.ca()
	}
	return client.New(client.Config{Addrs: addrs, CAFile: ca, CertFile: filepath.Join(c.admin(), "admin.crt"),
		KeyFile: filepath.Join(c.admin(), "admin.key"), Timeout: time.Minute,
		Dial: new(net.Dialer).DialContext}) // the nodes are local, so CHANCERY_PROXY does not apply
}

// people adds the principals alice and bob, with a token each.
func (c *Cluster) people(ctx context.Context, admin *client.Client) error {
	for _, who := range []string{"alice", "bob"} {
		if exists(c.token(who)) {
			continue
		}
		_, err := admin.AddPrincipal(ctx, wire.AddPrincipal{Name: who, Kind: lifecycle.Person, Roles: []string{"approver", "operator", "signer", "auditor"}})
		var refused *wire.Error
		if err != nil && !(errors.As(err, &refused) && refused.Code == "already_exists") {
			return fmt.Errorf("add %s: %w", who, err)
		}
		t, err := admin.CreateToken(ctx, wire.CreateToken{Principal: who, Label: "dev"})
		for err == nil && t.Secret == "" { // as with a join token
			t, err = admin.CreateToken(ctx, wire.CreateToken{Principal: who, Label: "dev"})
		}
		if err != nil {
			return fmt.Errorf("make a token for %s: %w", who, err)
		}
		if t.PrivateKey != "" {
			if err := os.WriteFile(c.token(who)+config.TokenKeySuffix, []byte(t.PrivateKey), 0o600); err != nil {
				return fmt.Errorf("write the signing key of %s: %w", who, err)
			}
		}
		if err := os.WriteFile(c.token(who), []byte(t.Secret+"\n"), 0o600); err != nil {
			return fmt.Errorf("write the token of %s: %w", who, err)
		}
	}
	return nil
}

// waitReady polls a node's probe until it answers 200.
func (c *Cluster) waitReady(ctx context.Context, i int, query string) error {
	url := "http://" + c.configs[i].Advertise.Public + "/readyz" + query
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	why := "it does not answer"
	for {
		if r, err := http.Get(url); err == nil {
			body := make([]byte, 512)
			n, _ := r.Body.Read(body) // only for the message below
			_ = r.Body.Close()        // enough was read
			if r.StatusCode == http.StatusOK {
				return nil
			}
			why = strings.TrimSpace(string(body[:n]))
		}
		if ended, err := c.nodes[i].ended(); ended {
			return fmt.Errorf("%s ended before it was ready: %v", nodeName(i+1), err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %s", nodeName(i+1), why)
		case <-tick.C:
		}
	}
}

// writeEnv collects the CA bundle and writes what a shell needs.
func (c *Cluster) writeEnv(ctx context.Context, admin *client.Client) error {
	cluster, err := admin.Cluster(ctx)
	if err != nil {
		return fmt.Errorf("ask for the CA bundle: %w", err)
	}
	if err := os.WriteFile(c.ca(), []byte(cluster.CABundle), 0o644); err != nil {
		return fmt.Errorf("write the CA bundle: %w", err)
	}
	var apis, publics, vaults, ests []string
	for _, conf := range c.configs {
		apis = append(apis, "https://"+conf.Advertise.API)
		publics = append(publics, "http://"+conf.Advertise.Public)
		if conf.Listen.Vault != "off" {
			vaults = append(vaults, "https://"+conf.Listen.Vault)
		}
		if conf.Listen.EST != "off" {
			ests = append(ests, "https://"+conf.Listen.EST)
		}
	}
	var b strings.Builder
	for _, v := range [][2]string{
		{"CHANCERY_ADDR", apis[0]}, {"CHANCERY_ADDRS", strings.Join(apis, ",")}, {"CHANCERY_PUBLIC", strings.Join(publics, ",")}, {"CHANCERY_CA", c.ca()},
		{"CHANCERY_CERT", filepath.Join(c.admin(), "admin.crt")}, {"CHANCERY_CERT_KEY", filepath.Join(c.admin(), "admin.key")}, {"CHANCERY_DEV_DIR", c.Dir},
		{"CHANCERY_VAULT", strings.Join(vaults, ",")}, {"CHANCERY_EST", strings.Join(ests, ",")},
	} {
		fmt.Fprintf(&b, "export %s=%s\n", v[0], shell.Quote(v[1]))
	}
	// dev --detach returns as soon as the file exists.
	return osfile.AtomicWriter{Perm: 0o600, Sync: osfile.SyncNone}.WriteFile(c.env(), []byte(b.String()))
}

// end stops all nodes at the same time, so that they need not elect leaders in between.
func (c *Cluster) end() error {
	var wg sync.WaitGroup
	for _, p := range c.nodes {
		wg.Go(func() {
			t := time.AfterFunc(endGrace, func() { _ = p.signal(syscall.SIGKILL) }) // it may have ended meanwhile
			defer t.Stop()
			_ = p.signal(syscall.SIGTERM) // an error means that it is not running
		})
	}
	wg.Wait()
	return os.Remove(c.socket())
}
