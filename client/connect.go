package client

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// directTimeout is how long a client waits for one path to a node before it tries another.
const directTimeout = 500 * time.Millisecond

// A call first gives up on a slow handshake quickly, in order to try other nodes. After quickDials
// attempts it waits as long as a busy node queues handshakes, or it would never reach the front.
// net/http continues a handshake after its attempt has ended, and gives the connection to the next one.
const (
	quickDials             = 2
	queuedHandshakeTimeout = 30 * time.Second
)

type handshakeTimeoutKey struct{}

// connectionPool is an http.RoundTripper whose connections can be discarded.
type connectionPool struct {
	current atomic.Pointer[http.Transport]
}

func (p *connectionPool) RoundTrip(r *http.Request) (*http.Response, error) {
	return p.current.Load().RoundTrip(r)
}

func (p *connectionPool) CloseIdleConnections() { p.current.Load().CloseIdleConnections() }

// reset makes later requests use new connections, even if the old ones are busy now.
func (p *connectionPool) reset() { p.current.Swap(p.current.Load().Clone()).CloseIdleConnections() }

// dialTLS connects to a node and verifies it. If the client cannot connect to a member directly, it uses
// a tunnel through its load balancer, or else through the node that pointed to the member.
func (c *Client) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	return c.dialNode(ctx, network, addr, maxTunnelHops)
}

// dialNode is dialTLS through at most hops referrers. The load balancer does not count as one.
func (c *Client) dialNode(ctx context.Context, network, addr string, hops int) (net.Conn, error) {
	gateway := c.gateway.Load()
	if gateway == nil || c.view.Load().isMember(hostOf(*gateway)) || c.isConfigured(addr) {
		return c.dialReferred(ctx, network, addr, hops)
	}
	if via := c.referrer(addr); via != "" && via != *gateway && hops > 0 { // the balancer may lead to a node that cannot reach addr
		conn, err := c.dialReferred(ctx, network, addr, hops)
		if err == nil || isRejectedCertificate(err) || ctx.Err() != nil {
			return conn, err
		}
		c.setReferrer("https://"+addr, *gateway) // so that the next connection does not wait for that node
	}
	conn, directErr := c.dialMember(ctx, c.cfg.Dial, network, addr, directTimeout)
	if directErr == nil {
		return conn, nil
	}
	tunnel, err := c.dialAs(ctx, c.cfg.Dial, network, hostOf(*gateway), hostOf(*gateway), dialTimeout)
	if err == nil {
		tunnel, err = c.openTunnel(ctx, tunnel, *gateway, addr)
	}
	if err == nil {
		// With the balancer's name, the member presents the same kind of certificate as the gateway did.
		return c.handshake(ctx, tunnel, hostOf(*gateway))
	}
	c.log.DebugContext(ctx, "cannot open a tunnel", "via", *gateway, "to", addr, "err", err)
	if errors.Is(directErr, context.DeadlineExceeded) { // the node may only be far away
		return c.dialMember(ctx, c.cfg.Dial, network, addr, dialTimeout)
	}
	return nil, directErr
}

func (c *Client) isConfigured(addr string) bool {
	return slices.Contains(c.configured, "https://"+addr) || slices.ContainsFunc(c.cfg.Public, func(p string) bool { return strings.TrimPrefix(p, "https://") == addr })
}

// dialAs connects to addr, and verifies the server as if it were at the address name.
func (c *Client) dialAs(ctx context.Context, dial dialFunc, network, addr, name string, timeout time.Duration) (net.Conn, error) {
	dialing := ctx
	if timeout < dialTimeout { // otherwise the dialer's own timeout applies
		var cancel context.CancelFunc
		dialing, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	raw, err := dial(dialing, network, addr)
	if err != nil {
		return nil, err
	}
	signalConnected(ctx)
	return c.handshake(ctx, raw, name)
}

// handshake verifies the server itself, because net/http's check would not know the dialed host if
// that is an IP address. It closes raw if it fails.
func (c *Client) handshake(ctx context.Context, raw net.Conn, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	cfg := c.tls.Clone()
	cfg.ServerName = host
	if c.view.Load().rootOnly {
		cfg.NextProtos = []string{"http/1.1", rootOnlyProtocol}
	}
	cfg.VerifyConnection = func(cs tls.ConnectionState) error { return verifyServer(cs, c.view.Load(), host) }
	conn := tls.Client(raw, cfg)
	timeout, _ := ctx.Value(handshakeTimeoutKey{}).(time.Duration)
	ctx, cancel := context.WithTimeout(ctx, max(timeout, dialTimeout))
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the handshake error matters more
		return nil, err
	}
	return conn, nil
}

// openTunnel returns a byte stream to a member's API port, over conn, which leads to the node at gateway.
// It closes conn if it fails.
func (c *Client) openTunnel(ctx context.Context, conn net.Conn, gateway, addr string) (_ net.Conn, err error) {
	defer func() {
		if err != nil {
			_ = conn.Close() // err matters more
		}
	}()
	// The trace in ctx would count this request as the caller's, whose outcome would then seem unknown.
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, gateway+wire.PathTunnel+"?"+wire.QueryTo+"="+url.QueryEscape(addr), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", wire.TunnelProtocol)
	bearer, err := c.token.bearer(ctx)
	if err != nil {
		return nil, err
	}
	bearer.setHeaders(req.Header)
	if err := conn.SetDeadline(time.Now().Add(dialTimeout)); err != nil {
		return nil, err
	}
	if err := req.Write(conn); err != nil {
		return nil, fmt.Errorf("request a tunnel: %w", err)
	}
	// The member sends nothing before the TLS handshake starts, so the reader buffers none of its bytes.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, wire.MaxRequestHeaderBytes)), req)
	if err != nil {
		return nil, fmt.Errorf("request a tunnel: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusSwitchingProtocols {
		return nil, wire.ReadError(resp.StatusCode, resp.Body)
	}
	return conn, conn.SetDeadline(time.Time{})
}
