package ceremonycmd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// probeTimeout is how long a node may take to show that it is running.
const probeTimeout = 10 * time.Second

// cluster is the connection that request and deliver use.
type cluster struct {
	s       *cmdutil.Session
	conn    *client.Client
	needs   *wire.Ceremony
	running map[lifecycle.NodeID]wire.Node
	stalled map[lifecycle.NodeID]bool // a wait for the node has timed out

	dissenters []string // nodes that report other members or CAs than needs has
}

// connect waits up to keyWait for the keys of new issuers.
func connect(s *cmdutil.Session, keyWait time.Duration) (*cluster, error) {
	custody.ExtendTimeout(s)
	conn, err := s.Client()
	if err != nil {
		return nil, err
	}
	c := &cluster{s: s, conn: conn, running: map[lifecycle.NodeID]wire.Node{}, stalled: map[lifecycle.NodeID]bool{}}
	if err := c.readNeeds(keyWait); err != nil {
		return nil, err
	}
	nodes, err := conn.Nodes(s.Ctx, client.Page(wire.MaxListLimit, ""))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.Ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	var mu sync.Mutex // guards c.running and c.dissenters
	for _, n := range nodes.Items {
		if n.Status == lifecycle.Removed {
			continue
		}
		probes.Go(func() {
			there, err := conn.Ceremony(ctx, client.At(n.Addrs.API), client.Consistency(wire.Linearizable))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			c.running[lifecycle.NodeID(n.ID)] = n
			if !sameTrust(there, c.needs) {
				c.dissenters = append(c.dissenters, n.Name)
			}
		})
	}
	probes.Wait()
	return c, nil
}

func (c *cluster) readNeeds(keyWait time.Duration) (err error) {
	const pollInterval = 200 * time.Millisecond
	for deadline := time.Now().Add(keyWait); ; time.Sleep(pollInterval) {
		c.needs, err = c.conn.Ceremony(c.s.Ctx, client.Consistency(wire.Linearizable))
		if err != nil || len(c.needs.Generating) == 0 || !time.Now().Before(deadline) {
			return err
		}
	}
}

// sameTrust reports whether two nodes agree on the members, the CA keys and which of those are revoked.
func sameTrust(a, b *wire.Ceremony) bool {
	return slices.Equal(a.Nodes, b.Nodes) && slices.EqualFunc(a.CAs, b.CAs, func(a, b wire.ExternalCA) bool {
		return a.Issuer == b.Issuer && a.KID == b.KID && isRevoked(a) == isRevoked(b)
	})
}

// isRevoked reports whether the kit will revoke a CA. It ignores a hold.
func isRevoked(ca wire.ExternalCA) bool {
	return ca.Revocation != nil && ca.Revocation.Reason != lifecycle.CertificateHold
}

// changeOptions omits --request-id, because one ID cannot serve several changes.
func (c *cluster) changeOptions() []client.Option {
	if why := c.s.String("break-glass"); why != "" {
		return []client.Option{client.BreakGlass(why)}
	}
	return nil
}

// awaitNode calls wait with a fresh timeout. After one timeout it waits only briefly for that node,
// so that a stuck node costs one timeout and not one for each key.
func (c *cluster) awaitNode(node lifecycle.NodeID, wait func(context.Context) error) error {
	custody.ExtendTimeout(c.s)
	ctx := c.s.Ctx
	if c.stalled[node] {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, probeTimeout)
		defer cancel()
	}
	err := wait(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		c.stalled[node] = true
	}
	return err
}
