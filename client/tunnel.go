package client

import (
	"context"
	"errors"
	"net"
	"time"
)

// maxTunnelHops allows for a node without a leader, which refers to a connected node, which redirects.
const maxTunnelHops = 2

// setReferrer records that the node at via has pointed the client to the node at base. It probably
// reaches that node, even if the client does not.
func (c *Client) setReferrer(base, via string) {
	if base == via {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.referrers == nil || len(c.referrers) >= maxDetours {
		c.referrers = map[string]string{}
	}
	c.referrers[base] = via
}

// referrer returns the base URL of the node that last pointed to addr, or "".
func (c *Client) referrer(addr string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.referrers["https://"+addr]
}

// dialReferred connects to addr. If that fails or is slow, it also tries a tunnel through the node that
// pointed to addr, and returns the connection that is ready first. Both verify the member alike.
func (c *Client) dialReferred(ctx context.Context, network, addr string, hops int) (net.Conn, error) {
	via := c.referrer(addr)
	if via == "" || hops == 0 {
		return c.dialMember(ctx, c.cfg.Dial, network, addr, dialTimeout)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type outcome struct {
		conn net.Conn
		err  error
	}
	start := func(dial dialFunc) <-chan outcome {
		result := make(chan outcome)
		go func() {
			conn, err := c.dialMember(ctx, dial, network, addr, dialTimeout)
			select {
			case result <- outcome{conn, err}:
			case <-ctx.Done():
				if err == nil {
					_ = conn.Close() // the other path was faster
				}
			}
		}()
		return result
	}
	throughReferrer := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := c.dialNode(withoutConnectSignal(ctx), network, hostOf(via), hops-1)
		if err != nil {
			return nil, err
		}
		return c.openTunnel(ctx, conn, via, addr)
	}

	var directErr error
	var tunnel <-chan outcome
	direct, startTunnel := start(c.cfg.Dial), time.After(directTimeout)
	for direct != nil || tunnel != nil || startTunnel != nil {
		select {
		case <-startTunnel:
			tunnel, startTunnel = start(throughReferrer), nil
		case o := <-direct:
			if o.err == nil || isRejectedCertificate(o.err) {
				return o.conn, o.err
			}
			direct, directErr = nil, o.err
			if startTunnel != nil {
				startTunnel = time.After(0)
			}
		case o := <-tunnel:
			if o.err == nil {
				return o.conn, nil
			}
			c.log.DebugContext(ctx, "cannot open a tunnel", "via", via, "to", addr, "err", o.err)
			tunnel = nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, directErr
}

func isRejectedCertificate(err error) bool {
	return errors.Is(err, errUntrustedCertificate) || errors.Is(err, errOutsideValidity)
}

// referral is a redirect from one base URL to another.
type referral struct{ from, to string }

// follows reports whether to follow a redirect. It skips a leader that has just been silent, unless
// the client could not even connect to it, and has not tried through this node.
func (t *attempts) follows(r referral) bool {
	if t.isSilent(r.to) && (t.slowDials[r.to] == 0 || t.followed[r]) {
		return false
	}
	if t.followed == nil {
		t.followed = map[referral]bool{}
	}
	t.followed[r] = true
	t.client.setReferrer(r.to, r.from)
	return true
}
