package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/integration/netlab"
	"github.com/chancery-project/chancery/transport/wire"
)

var regions = netlab.Regions

// cluster is one that runs in network namespaces, with a caller in each region.
type cluster struct {
	options
	places  string
	dir     string
	net     *netlab.Lab
	callers []*netlab.Host // by region
	hosts   map[*netlab.Host]int
	nodes   []*node
	serial  int
	writing sync.Mutex // held while a CA bundle is written
}

type node struct {
	testcluster.Process
	name   string
	dir    string
	region int
	voter  bool
	host   *netlab.Host
}

func (n *node) addr(port uint16) string { return netip.AddrPortFrom(n.host.Addr, port).String() }
func (n *node) config() string          { return testcluster.ConfigFile(n.dir) }

// found makes a cluster as an operator would.
func found(ctx context.Context, o options, places string) (c *cluster, err error) {
	if err := netlab.Check(); err != nil {
		return nil, fmt.Errorf("the nodes are network namespaces: %w", err)
	}
	if o.program, err = filepath.Abs(o.program); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "chancery-regions-")
	if err != nil {
		return nil, err
	}
	c = &cluster{options: o, places: places, dir: dir, net: netlab.Start(1), hosts: map[*netlab.Host]int{}}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	for i, name := range regions {
		h, err := c.host("caller-"+name, i)
		if err != nil {
			return nil, err
		}
		c.callers = append(c.callers, h)
	}
	for _, letter := range places {
		n, err := c.layOut(int(letter|0x20)-'a', letter < 'a')
		if err != nil {
			return nil, err
		}
		if len(c.nodes) > 1 {
			err = c.join(ctx, n)
		} else {
			err = errors.Join(c.command(n.host, "init", "--config", n.config(), "--admin-out", filepath.Join(dir, "admin")), c.start(n), c.signs(ctx, n))
		}
		if err != nil {
			return nil, err
		}
	}
	if o.set != "" {
		return c, c.command(c.callers[0], append([]string{"cluster", "set"}, strings.Split(o.set, ",")...)...)
	}
	return c, nil
}

// host makes one in a region.
func (c *cluster) host(name string, region int) (*netlab.Host, error) {
	h, err := c.net.AddHost(name)
	if err == nil {
		c.hosts[h] = region
		c.net.Place(h, region, c.loss)
	}
	return h, err
}

// cut takes a region off from the others.
func (c *cluster) cut(region int) {
	var inside, outside []*netlab.Host
	for h, place := range c.hosts {
		if place == region {
			inside = append(inside, h)
		} else {
			outside = append(outside, h)
		}
	}
	c.net.Apart(inside, outside)
}

func (c *cluster) close() {
	for _, n := range c.nodes {
		n.Kill()
	}
	err := c.net.Close()
	if c.keep {
		fmt.Fprintln(os.Stderr, "regions: logs and data of the nodes are in", c.dir)
	} else {
		err = errors.Join(err, os.RemoveAll(c.dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "regions: clean up:", err)
	}
}

func (c *cluster) layOut(region int, voter bool) (*node, error) {
	n := &node{name: fmt.Sprintf("n%d", len(c.nodes)+1), region: region, voter: voter}
	n.dir = filepath.Join(c.dir, n.name)
	n.Log = filepath.Join(n.dir, "log")
	var err error
	if n.host, err = c.host(n.name, region); err != nil {
		return nil, err
	}
	config := testcluster.Config{Name: n.name, Listen: testcluster.AddressesAt(n.host.Addr.String(), 7600), Metrics: "127.0.0.1:7604",
		Extra: "[cluster]\nname = \"regions\"\n[limits]\nrequests_per_second = 100000\n"}
	if err := config.Write(n.dir); err != nil {
		return nil, err
	}
	c.nodes = append(c.nodes, n)
	return n, c.command(n.host, "keystore", "create-key-file", filepath.Join(n.dir, testcluster.KeyFile))
}

// join lets a node join and waits until it signs.
func (c *cluster) join(ctx context.Context, n *node) error {
	k := c.client(0, c.nodes[0])
	defer k.Close()
	token, err := k.CreateJoinToken(ctx, wire.CreateJoinToken{})
	if err != nil {
		return fmt.Errorf("make a join token: %w", err)
	}
	file := filepath.Join(n.dir, "join-token")
	if err := os.WriteFile(file, []byte(token.Token+"\n"), 0o600); err != nil {
		return err
	}
	if err := errors.Join(c.command(n.host, "join", "--config", n.config(), "--token-file", file), c.start(n)); err != nil {
		return err
	}
	if err := c.eventually(ctx, n.name+" does not become a signer", func() error {
		_, err := k.Promote(ctx, n.name, wire.Promote{Voter: n.voter, Signer: true})
		return err
	}); err != nil {
		return err
	}
	return c.signs(ctx, n)
}

func (c *cluster) start(n *node) error {
	return n.Start(exec.Command(c.program, testcluster.ServerArgs(n.config())...), n.host)
}

// command runs the program on a host, as the first admin.
func (c *cluster) command(on *netlab.Host, args ...string) error {
	cmd := exec.Command(c.program, args...)
	if len(c.nodes) > 0 {
		cred := filepath.Join(c.dir, "admin", "admin")
		cmd.Env = append(os.Environ(), "HOME="+c.dir, "CHANCERY_ADDRS="+c.nodes[0].addr(7600), "CHANCERY_CA="+c.bundle(), "CHANCERY_CERT="+cred+".crt", "CHANCERY_CERT_KEY="+cred+".key")
	}
	_, err := testcluster.Output(cmd, on)
	return err
}

// client is the first admin, who calls from a region and knows these nodes in this order.
func (c *cluster) client(region int, nodes ...*node) *client.Client {
	cred := filepath.Join(c.dir, "admin", "admin")
	return c.connect(region, client.Config{CertFile: cred + ".crt", KeyFile: cred + ".key"}, nodes)
}

func (c *cluster) connect(region int, as client.Config, nodes []*node) *client.Client {
	for _, n := range nodes {
		as.Addrs, as.Public = append(as.Addrs, n.addr(7600)), append(as.Public, n.addr(7601))
	}
	as.CAFile, as.Dial = c.bundle(), c.callers[region].Dial
	k, err := client.New(as)
	if err != nil {
		panic(err) // all of it was made by this program
	}
	return k
}

// bundle writes the CA certificates of all nodes that have joined.
func (c *cluster) bundle() string {
	var b []byte
	for _, n := range c.nodes {
		if p, err := os.ReadFile(filepath.Join(n.dir, "data", "identity", "bundle.pem")); err == nil {
			b = append(b, p...)
		}
	}
	file := filepath.Join(c.dir, fmt.Sprintf("ca-%d.pem", len(b))) // it only grows
	c.writing.Lock()
	defer c.writing.Unlock()
	if _, err := os.Stat(file); err == nil {
		return file // somebody may be reading it
	}
	if err := os.WriteFile(file, b, 0o600); err != nil {
		panic(err) // into a directory that this program made
	}
	return file
}

// signs waits until a node is ready to sign.
func (c *cluster) signs(ctx context.Context, n *node) error {
	return c.eventually(ctx, n.name+" does not sign", func() error {
		if m := n.metrics(ctx); m["chancery_cluster_lease_usable"] != 1 {
			return errors.New("it has no lease")
		}
		return nil
	})
}

// eventually repeats f until it succeeds.
func (c *cluster) eventually(ctx context.Context, what string, f func() error) error {
	if err := testcluster.Poll(ctx, 2*time.Minute, 20*time.Millisecond, f); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// leader returns the node that leads.
func (c *cluster) leader(ctx context.Context) (l *node, err error) {
	return l, c.eventually(ctx, "nobody leads", func() error {
		for _, n := range c.nodes {
			if n.Alive() && n.metrics(ctx)["chancery_cluster_leader"] == 1 {
				l = n
				return nil
			}
		}
		return errors.New("no node says that it does")
	})
}

// nearest lists all nodes, those of the region first.
func (c *cluster) nearest(region int) []*node {
	out := slices.Clone(c.nodes)
	slices.SortStableFunc(out, func(a, b *node) int { return cmp.Compare(netlab.Trip(region, a.region), netlab.Trip(region, b.region)) })
	return out
}

// farthest returns the region that is farthest from another.
func farthest(region int) int {
	far := region
	for r := range regions {
		if netlab.Trip(region, r) > netlab.Trip(region, far) {
			far = r
		}
	}
	return far
}

func (c *cluster) fresh(what string) string {
	c.serial++
	return fmt.Sprintf("%s-%d", what, c.serial)
}

// newKey makes a key and waits until it is active.
func (c *cluster) newKey(ctx context.Context, k *client.Client, name string) error {
	in := wire.CreateKey{Name: name, Purpose: "artifact", Alg: "ES256", Owner: "release@example.com", BusinessReason: "measure"}
	_, err := k.CreateKey(ctx, in, client.Wait(wire.Activated, 30*time.Second))
	return err
}

// everywhere waits until every node signs with a key, as callers beside it see it.
func (c *cluster) everywhere(ctx context.Context, key string) error {
	failed := make(chan error, len(c.nodes))
	for _, n := range c.nodes {
		go func() {
			k := c.client(n.region, n)
			defer k.Close()
			failed <- c.eventually(ctx, n.name+" does not sign with "+key, func() error { return signOnce(ctx, k, key) })
		}()
	}
	var err error
	for range c.nodes {
		err = errors.Join(err, <-failed)
	}
	return err
}

// signOnce gives up sooner than the client would.
func signOnce(ctx context.Context, k *client.Client, key string) error {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	_, err := k.Sign(ctx, key, wire.SignRequest{Message: []byte("m")})
	return err
}

func pause(ctx context.Context, d time.Duration) error {
	background.Sleep(ctx, d)
	return ctx.Err()
}
