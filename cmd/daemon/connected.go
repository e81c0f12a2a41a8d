package daemon

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
)

const (
	connectedProbeTimeout = 2 * time.Second
	connectedTTL          = 5 * time.Second // outlasts a client's pause between attempts
)

// connectedNodes finds the members that are in contact with a quorum, for the clients of a node that
// is not. It probes only when asked, and at most once a second.
type connectedNodes struct {
	self  lifecycle.NodeID
	view  func() *state.View
	peers http.RoundTripper

	mu       sync.Mutex
	probedAt time.Time
	freshAt  map[lifecycle.NodeID]time.Time // when each last passed
}

// addrs returns the API addresses of those that have recently passed. It does not wait for the probes,
// because that would delay every client during an election. Clients retry, and then get the result.
func (c *connectedNodes) addrs() (addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := time.Since(c.probedAt) >= time.Second
	if due {
		c.probedAt = time.Now()
	}
	for _, n := range c.view().Nodes() {
		if n.ID == c.self || !n.Trusted() {
			continue
		}
		if time.Since(c.freshAt[n.ID]) < connectedTTL {
			addrs = append(addrs, n.Addrs.API)
		}
		if due {
			go c.probe(n)
		}
	}
	return addrs
}

func (c *connectedNodes) probe(n *lifecycle.Node) {
	ctx, cancel := context.WithTimeout(context.Background(), connectedProbeTimeout)
	defer cancel()
	fresh := probeReady(ctx, c.peers, n, "?for="+transport.ReadyForFresh) == http.StatusOK
	c.mu.Lock()
	defer c.mu.Unlock()
	if fresh {
		c.freshAt[n.ID] = time.Now()
	} else {
		delete(c.freshAt, n.ID)
	}
}

func newConnectedNodes(self lifecycle.NodeID, view func() *state.View, peers http.RoundTripper) *connectedNodes {
	return &connectedNodes{self: self, view: view, peers: peers, freshAt: map[lifecycle.NodeID]time.Time{}}
}
