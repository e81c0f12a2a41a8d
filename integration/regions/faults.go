package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// silent revokes keys from another region right after the leader's was cut off. The caller
// was connected to the leader, by turns with a certificate and with a token.
func silent(ctx context.Context, c *cluster) error {
	var s series
	bound := int64(0)
	for i := range c.runs {
		l, err := c.leader(ctx)
		if err != nil {
			return err
		}
		region := (l.region + 1) % len(regions)
		k := c.client(region, c.nearest(region)...)
		if i%2 == 1 {
			if k, err = c.byToken(ctx, k, region); err != nil {
				return err
			}
		}
		name := c.fresh("urgent")
		if err := c.newKey(ctx, k, name); err != nil {
			return err
		}
		plan, err := k.Revoke(ctx, name, wire.Revoke{Reason: lifecycle.KeyCompromise}, client.Plan())
		if err != nil {
			return err
		}
		bound = plan.Fenced.LeaderlessMS
		c.cut(l.region)
		began := time.Now()
		_, err = revokeKey(ctx, k, name)
		s = append(s, time.Since(began))
		c.net.Heal()
		k.Close()
		if err != nil {
			return err
		}
		if err := c.settle(ctx); err != nil {
			return err
		}
	}
	row("revoke until fenced, the leader's region just went silent", s, fmt.Sprintf("--plan: %d ms", bound))
	return nil
}

// byToken returns a client with the token of an operator in place of k.
func (c *cluster) byToken(ctx context.Context, k *client.Client, region int) (*client.Client, error) {
	defer k.Close()
	who := c.fresh("operator")
	if _, err := k.AddPrincipal(ctx, wire.AddPrincipal{Name: who, Roles: []string{string(lifecycle.Operator)}}); err != nil {
		return nil, err
	}
	t, err := k.CreateToken(ctx, wire.CreateToken{Principal: who, TTL: lifecycle.Hour})
	if err != nil {
		return nil, err
	}
	return c.connect(region, client.Config{Token: t.Secret}, c.nearest(region)), nil
}

// settle waits until every node signs and the leader has led for a while.
func (c *cluster) settle(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := c.signs(ctx, n); err != nil {
			return err
		}
	}
	return pause(ctx, 4*time.Second)
}

// noticed is a pause that a caller could notice.
const noticed = 500 * time.Millisecond

// kill ends the leader again and again while every other node signs.
func kill(ctx context.Context, c *cluster) error {
	k := c.client(0, c.nodes...)
	defer k.Close()
	name := c.fresh("survives")
	if err := errors.Join(c.newKey(ctx, k, name), c.everywhere(ctx, name)); err != nil {
		return err
	}
	var s series
	without := 0
	for range 2 * c.runs {
		if err := c.settle(ctx); err != nil {
			return err
		}
		l, err := c.leader(ctx)
		if err != nil {
			return err
		}
		signing, stop := context.WithCancel(ctx)
		longest := make(chan time.Duration, len(c.nodes))
		for _, n := range c.nodes {
			if n != l {
				go func() { longest <- c.longestPause(signing, n, name) }()
			}
		}
		err = pause(ctx, time.Second)
		l.Kill()
		_, next := c.leader(ctx)
		err = errors.Join(err, next, pause(ctx, 4*time.Second))
		stop()
		worst := time.Duration(0)
		for range len(c.nodes) - 1 {
			worst = max(worst, <-longest)
		}
		if err := errors.Join(err, c.start(l)); err != nil {
			return err
		}
		if s = append(s, worst); worst < noticed {
			without++
		}
	}
	row("longest time without a signature on a survivor, leader killed", s, fmt.Sprintf("%d of %d below %s", without, len(s), short(noticed)))
	return nil
}

// longestPause signs on one node until ctx ends, and returns the longest time between two
// signatures.
func (c *cluster) longestPause(ctx context.Context, n *node, key string) (longest time.Duration) {
	k := c.client(n.region, n)
	defer k.Close()
	var last time.Time
	for ctx.Err() == nil {
		if signOnce(ctx, k, key) == nil {
			if !last.IsZero() { // connecting is no pause
				longest = max(longest, time.Since(last))
			}
			last = time.Now()
		}
		_ = pause(ctx, 15*time.Millisecond) // the loop looks at ctx
	}
	return longest
}

// idle watches the leases and the term of a cluster that does nothing.
func idle(ctx context.Context, c *cluster) error {
	if err := c.settle(ctx); err != nil {
		return err
	}
	const term = "chancery_cluster_term"
	first := c.nodes[0].metrics(ctx)[term]
	missing, silent, looks := 0, 0, 0
	for end := time.Now().Add(c.idle); time.Now().Before(end); looks++ {
		for _, n := range c.nodes {
			switch m := n.metrics(ctx); {
			case len(m) == 0:
				silent++ // the machine is too busy to say
			case m["chancery_cluster_lease_usable"] != 1:
				missing++
			}
		}
		if err := pause(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	fmt.Printf("| nine nodes idle for %s | %.0f elections | a node without a lease at %d of %d looks | 1 | %d without an answer |\n", c.idle, c.nodes[0].metrics(ctx)[term]-first, missing, looks*len(c.nodes), silent)
	return nil
}
