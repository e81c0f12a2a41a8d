//go:build linux && cgo

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

const joinTimeout = 3 * time.Minute

// A joinCluster gets a new node in each round, and removes it afterwards.
type joinCluster struct {
	*cluster
	build  *build
	keys   int
	joined int
}

// A newNode is the node that joins in one round.
type newNode struct {
	testcluster.Process
	testcluster.Config
}

// compareJoins measures the time from a new node's promotion until it has a key pair of every key.
func (r *releaseComparison) compareJoins() error {
	return r.withClusters(joinRow, "soft", func(clusters []*cluster) error {
		var pair []roundFunc
		for i, b := range r.builds() {
			c := &joinCluster{cluster: clusters[i], build: b, keys: r.keys}
			if err := c.createKeys(); err != nil {
				return fmt.Errorf("configure the %s: %w", b.name, err)
			}
			pair = append(pair, c.measure)
		}
		return r.compare(joinRow, milliseconds, r.each, pair)
	})
}

func (c *joinCluster) createKeys() error {
	g, ctx := errgroup.WithContext(c.build.ctx)
	g.SetLimit(32)
	for i := range c.keys {
		g.Go(func() error { return c.key(ctx, "key-"+strconv.Itoa(i), "") })
	}
	return g.Wait()
}

func (c *joinCluster) measure(r round) (ms float64, err error) {
	b := c.build
	n, err := c.join()
	if err != nil {
		return 0, err
	}
	defer n.Kill()
	public := &target{address: n.Listen.Public}
	if err := c.await(func() error {
		_, err := public.once(public.request("GET", "/readyz", ""))
		return err
	}); err != nil {
		return 0, fmt.Errorf("wait for the new node: %w\n%s", err, n.Tail(10))
	}
	var profile errgroup.Group
	if r.profile != "" {
		profile.Go(func() error { return b.saveProfile(n.Metrics, r.profile+"-new") })
	}
	err = b.underLoad(c.cluster, r, func() error {
		before, err := cpuOf(n.PID())
		if err != nil {
			return err
		}
		start := time.Now()
		if err := c.promote(n.Name); err != nil {
			return err
		}
		ms = 1000 * time.Since(start).Seconds()
		after, err := cpuOf(n.PID())
		b.say("%s: the new node used %d ms of CPU time", b.name, (after - before).Milliseconds())
		return err
	})
	if err := errors.Join(err, profile.Wait()); err != nil {
		return 0, err
	}
	if _, err := c.client.RemoveNode(b.ctx, n.Name, wire.RemoveNode{Reason: "measured"}); err != nil {
		return 0, fmt.Errorf("remove the new node: %w", err)
	}
	return ms, nil
}

// join starts a node that neither votes nor signs.
func (c *joinCluster) join() (*newNode, error) {
	b := c.build
	addrs, err := freeAddresses(5)
	if err != nil {
		return nil, err
	}
	c.joined++
	n := &newNode{Config: testcluster.Config{
		Name:    "new" + strconv.Itoa(c.joined),
		Listen:  testcluster.Addresses{API: addrs[0], Public: addrs[1], Node: addrs[2], Gossip: addrs[3]},
		Metrics: addrs[4],
	}}
	dir := filepath.Join(c.dir, n.Name)
	n.Log = filepath.Join(dir, "log")
	if err := n.Write(dir); err != nil {
		return nil, err
	}
	if b.profile != "" {
		if err := editConfig(dir, enablePprof); err != nil {
			return nil, err
		}
	}
	token, err := c.client.CreateJoinToken(b.ctx, wire.CreateJoinToken{})
	if err != nil {
		return nil, fmt.Errorf("create a join token: %w", err)
	}
	tokenFile := filepath.Join(dir, "join-token")
	if err := os.WriteFile(tokenFile, []byte(token.Token+"\n"), 0o600); err != nil {
		return nil, err
	}
	config := testcluster.ConfigFile(dir)
	for _, args := range [][]string{
		{"keystore", "create-key-file", filepath.Join(dir, testcluster.KeyFile)},
		{"join", "--config", config, "--token-file", tokenFile},
	} {
		if _, err := testcluster.Output(b.command(b.ctx, args...), nil); err != nil {
			return nil, err
		}
	}
	return n, n.Start(b.command(b.ctx, testcluster.ServerArgs(config)...), nil)
}

// promote makes a node a signer, and waits until it has registered all its key pairs.
func (c *joinCluster) promote(name string) error {
	if _, err := c.client.Promote(c.build.ctx, name, wire.Promote{Signer: true}); err != nil {
		return fmt.Errorf("promote the new node: %w", err)
	}
	return c.await(func() error {
		node, err := c.client.Node(c.build.ctx, name)
		if err == nil && node.KeyPairs < c.keys {
			return fmt.Errorf("the new node has %d of %d key pairs", node.KeyPairs, c.keys)
		}
		return err
	})
}

func (c *joinCluster) await(check func() error) error {
	return testcluster.Poll(c.build.ctx, joinTimeout, 50*time.Millisecond, check)
}
