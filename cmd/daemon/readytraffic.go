package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	trafficCheckTTL     = time.Second
	trafficProbeTimeout = 750 * time.Millisecond
)

// trafficCheck decides /readyz?for=traffic. A node steps back only for a node that has no reason to
// step back and has just passed its own probes, so the check never fails on all nodes.
type trafficCheck struct {
	self  lifecycle.NodeID
	view  func() *state.View
	peers http.RoundTripper

	// impaired returns why this node fails for=sign or for=healthy. nil = it never does.
	impaired func() error

	mu     sync.Mutex // guards the fields below; callers share their results, which bounds the work
	limits map[lifecycle.NodeID]string
	readAt time.Time // of limits
	search *nodeSearch
}

// check returns why a load balancer should prefer another node.
func (c *trafficCheck) check() error {
	limit := c.signingLimits()[c.self]
	var why error
	switch {
	case limit != "":
		why = errors.New("this node " + limit)
	case c.impaired != nil:
		why = c.impaired()
	}
	if why == nil {
		return nil
	}
	if n := c.betterNode(func(*lifecycle.Node) bool { return true }); n != nil {
		return fmt.Errorf("%w, and %s is ready to sign", why, n.Name)
	}
	return nil
}

func (c *trafficCheck) signingLimits() map[lifecycle.NodeID]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= trafficCheckTTL {
		c.limits, c.readAt = signingLimits(c.view()), time.Now()
	}
	return c.limits
}

// betterNode returns a suitable node that has no reason to step back, or nil.
func (c *trafficCheck) betterNode(suitable func(*lifecycle.Node) bool) *lifecycle.Node {
	limits := c.signingLimits()
	c.mu.Lock()
	if c.search == nil || time.Since(c.search.began) >= trafficCheckTTL {
		c.search = c.startSearch(limits)
	}
	search := c.search
	c.mu.Unlock()
	return search.await(suitable)
}

// discardSearch must be called when this node passes a peer's probe. That peer may step back now, so an
// earlier result in its favor could make each node step back for the other.
func (c *trafficCheck) discardSearch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.search != nil && c.limits[c.self] == "" { // no peer steps back for a node with a limit
		c.search = nil
	}
}

// nodeSearch is one round of probes.
type nodeSearch struct {
	began   time.Time
	changed *sync.Cond // its lock guards the fields below
	pending int
	passed  []*lifecycle.Node
}

func (c *trafficCheck) startSearch(limits map[lifecycle.NodeID]string) *nodeSearch {
	v := c.view()
	nodes := v.Nodes()
	// Even a slow signer is better than a node that may not sign, and never steps back for it.
	self := v.Node(c.self)
	needsHealthy := self != nil && self.Signs()
	s := &nodeSearch{began: time.Now(), changed: sync.NewCond(new(sync.Mutex)), pending: len(nodes)}
	for _, n := range nodes {
		go func() {
			passes := n.ID != c.self && n.Signs() && limits[n.ID] == "" && c.passes(n, needsHealthy)
			s.changed.L.Lock()
			defer s.changed.L.Unlock()
			if passes {
				s.passed = append(s.passed, n)
			}
			s.pending--
			s.changed.Broadcast()
		}()
	}
	return s
}

// await returns the first suitable node that passes, without waiting for unreachable ones.
func (s *nodeSearch) await(suitable func(*lifecycle.Node) bool) *lifecycle.Node {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	for {
		for _, n := range s.passed {
			if suitable(n) {
				return n
			}
		}
		if s.pending == 0 {
			return nil
		}
		s.changed.Wait()
	}
}

// passes reports whether n is ready and can sign. The probes overlap, because n may be far away.
func (c *trafficCheck) passes(n *lifecycle.Node, needsHealthy bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), trafficProbeTimeout)
	defer cancel()
	ready := make(chan bool, 1)
	go func() { ready <- probeReady(ctx, c.peers, n, "") == http.StatusOK }()
	query := "?for=" + transport.ReadyForSign
	if needsHealthy {
		query += "&for=" + transport.ReadyForHealthy
	}
	status := probeReady(ctx, c.peers, n, query)
	return <-ready && status == http.StatusOK
}

// probeReady returns the status of n's response, or 0 if there is none.
func probeReady(ctx context.Context, peers http.RoundTripper, n *lifecycle.Node, query string) int {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "https://"+n.Addrs.API+wire.PathReady+query, nil)
	if err != nil {
		return 0
	}
	resp, err := peers.RoundTrip(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// betterNode is trafficCheck.betterNode. Peers can relay requests before the listeners have started.
func (d *Daemon) betterNode(suitable func(*lifecycle.Node) bool) *lifecycle.Node {
	if c := d.traffic.Load(); c != nil {
		return c.betterNode(suitable)
	}
	return nil
}

// checkHealthy returns why requests fail on this node, although it may hold a lease.
func (d *Daemon) checkHealthy() error {
	return whyUnhealthy(d.signer.Speed(), d.node.Disk(), d.node.Leadership().Leader)
}

func whyUnhealthy(keyStore signing.Speed, disk cluster.DiskReport, leader lifecycle.NodeID) error {
	switch {
	case keyStore.Failing:
		return errors.New("the key store of this node is too slow")
	case disk.Failing:
		return errors.New("the disk of this node is too slow")
	case leader == "":
		return errors.New("this node has no leader")
	}
	return nil
}

// impaired returns why this node would not pass the probes of trafficCheck.passes.
func (d *Daemon) impaired() error {
	if err := d.checkHealthy(); err != nil {
		return err
	}
	return d.readyFor(transport.ReadyForSign)
}

// signingLimits returns a reason for each node that is not a signer, or whose key pair for an active
// version is not usable yet. Shared keys that a node does not hold are not a reason, because that
// may be intended and permanent.
func signingLimits(v *state.View) map[lifecycle.NodeID]string {
	limits := map[lifecycle.NodeID]string{}
	for _, n := range v.Nodes() {
		if !n.Signs() {
			limits[n.ID] = "may not sign"
		}
	}
	v.EachKey("", func(k *lifecycle.Key) bool {
		for _, i := range v.Instances(k.ID, k.Active) {
			if limits[i.Node] == "" && (i.WaitsForLead() || i.Condition == lifecycle.Pending) {
				limits[i.Node] = "cannot sign with every key yet"
			}
		}
		return true
	})
	return limits
}
