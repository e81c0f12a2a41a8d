package daemon

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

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

	mu      sync.Mutex // held during the probes, so that callers share one result
	checked time.Time
	err     error
}

// check returns why a load balancer should prefer another node.
func (c *trafficCheck) check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.checked) >= trafficCheckTTL {
		c.err = c.findBetterNode(c.view())
		c.checked = time.Now()
	}
	return c.err
}

func (c *trafficCheck) findBetterNode(v *state.View) error {
	limits := signingLimits(v)
	if limits[c.self] == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), trafficProbeTimeout)
	defer cancel()
	nodes := v.Nodes()
	ready := make(chan *lifecycle.Node, len(nodes))
	for _, n := range nodes {
		go func() {
			if limits[n.ID] != "" || !c.passes(ctx, n, transport.ReadyForSign) || !c.passes(ctx, n, "") {
				ready <- nil
				return
			}
			ready <- n
		}()
	}
	for range nodes {
		if n := <-ready; n != nil {
			return fmt.Errorf("this node %s, and %s is ready to sign", limits[c.self], n.Name)
		}
	}
	return nil
}

func (c *trafficCheck) passes(ctx context.Context, n *lifecycle.Node, readyFor string) bool {
	url := "https://" + n.Addrs.API + wire.PathReady
	if readyFor != "" { // the API rejects an empty value
		url += "?for=" + readyFor
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, url, nil)
	if err != nil {
		return false
	}
	resp, err := c.peers.RoundTrip(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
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
