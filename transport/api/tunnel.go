package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	tunnelDialTimeout = 2 * time.Second
	// tunnelCheckInterval need not fit into a fence, because a tunnel grants only a connection.
	tunnelCheckInterval = time.Second
	// tunnelLinger is how long an ended tunnel discards what the caller still sends. Closing a socket
	// with unread data resets the connection, and kubectl port-forward exits after one reset.
	tunnelLinger = 500 * time.Millisecond
)

func init() {
	declare(reading[nothing]("node.tunnel", wire.PathTunnel, "Upgrade the connection to a tunnel to another member's API port", (*call).tunnel, wire.QueryTo).servesStale().switchesProtocol())
}

// maxTunnels returns the limit for open tunnels. The listener does not count them, and each has two
// file descriptors.
func (l Limits) maxTunnels() int {
	return max(1, cmp.Or(l.Server.MaxConnections, transport.DefaultConnections)/16)
}

// tunnelSlots limits the open tunnels. A principal may hold only as many as remain free, so it gets
// at most half of what the others have left.
type tunnelSlots struct {
	mu   sync.Mutex
	free int
	held map[string]int // by principal
}

func (s *tunnelSlots) acquire(principal string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[principal] >= s.free {
		return false
	}
	s.held[principal]++
	s.free--
	return true
}

func (s *tunnelSlots) release(principal string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	if s.held[principal]--; s.held[principal] == 0 {
		delete(s.held, principal)
	}
}

// tunnel connects the caller to another member's API port. The caller then runs its own TLS
// handshake, so that member authenticates the caller, and this node sees only ciphertext. The
// member closes the connection when it is idle.
func (c *call) tunnel() (any, error) {
	to := c.query.Get(wire.QueryTo)
	if !slices.ContainsFunc(c.snap.Nodes(), func(n *lifecycle.Node) bool { return n.Status != lifecycle.Removed && n.Addrs.API == to }) {
		return nil, wire.Errorf(wire.Invalid, "to must be the API address of a member, got %.100q", to).WithHint("chancery node list")
	}
	if c.r.ProtoMajor != 1 || !strings.EqualFold(c.r.Header.Get("Upgrade"), wire.TunnelProtocol) {
		return nil, wire.Errorf(wire.Invalid, "a tunnel requires HTTP/1.1 and the header Upgrade: %s", wire.TunnelProtocol)
	}
	if !c.tunnels.acquire(c.limitKey()) {
		return nil, wire.Errorf(wire.Busy, "this node has too many open tunnels").WithHint("retry in a moment, or connect to %s directly", to)
	}
	defer c.tunnels.release(c.limitKey())
	member, err := c.dialMember(to)
	if leader := c.leader(); leader != nil && leader.Addrs.API == to {
		c.leaderLink.record(err)
	}
	if err != nil {
		c.Logger.Debug("open a tunnel", "to", to, "err", err)
		return nil, wire.Errorf(wire.Busy, "cannot connect to %s from %s", to, c.Node).WithHint("chancery status")
	}
	defer member.Close()
	caller, buffered, err := http.NewResponseController(c.w).Hijack()
	if err != nil {
		return nil, fmt.Errorf("take over the connection: %w", err)
	}
	defer caller.Close()
	c.streamed, c.status = true, http.StatusSwitchingProtocols
	if _, err := io.WriteString(caller, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+wire.TunnelProtocol+"\r\n\r\n"); err != nil {
		return nil, nil //nolint:nilerr,nilnil // the caller has disconnected
	}
	// The address in the member's audit records is this node's, so this line is the link to the caller's.
	c.Logger.Info("opened a tunnel", "principal", c.caller.Principal, "remote", c.r.RemoteAddr, "to", to, "from", member.LocalAddr().String())

	done := make(chan struct{}, 2)
	var copying sync.WaitGroup
	pipe := func(dst io.Writer, src io.Reader) {
		_, _ = io.Copy(dst, src) // any error ends the tunnel
		done <- struct{}{}
	}
	copying.Go(func() {
		pipe(member, buffered)
		_, _ = io.Copy(io.Discard, buffered) // see tunnelLinger
	})
	copying.Go(func() {
		pipe(stallWriter{caller}, member)
		if conn, ok := caller.(interface{ CloseWrite() error }); ok {
			_ = conn.CloseWrite() // if it fails, closing the connection tells the caller
		}
	})
	c.awaitTunnelEnd(done)
	_ = member.Close() // nothing passes from now on
	linger := time.AfterFunc(tunnelLinger, func() { _ = caller.Close() })
	defer linger.Stop()
	copying.Wait()
	return nil, nil //nolint:nilnil // the response is written
}

// awaitTunnelEnd returns when the connection has ended, the node stops, or the credential that opened
// the tunnel is no longer valid.
func (c *call) awaitTunnelEnd(done <-chan struct{}) {
	check := time.NewTicker(tunnelCheckInterval)
	defer check.Stop()
	for c.stillAuthenticated() {
		select {
		case <-done:
			return
		case <-c.stopping:
			return
		case <-check.C:
		}
	}
}

// dialMember connects to addr after checking that a node listens there. Each member chooses its own
// address, so a compromised one could otherwise open a tunnel to any service that this node can reach.
func (c *call) dialMember(addr string) (net.Conn, error) {
	if c.ForwardTransport == nil {
		return nil, errors.New("this node cannot verify other nodes")
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), tunnelDialTimeout)
	defer cancel()
	var verified string // an IP address, because a second DNS lookup could return another one
	trace := &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { verified = i.Conn.RemoteAddr().String() }}
	if err := c.probeMember(httptrace.WithClientTrace(ctx, trace), addr); err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", verified)
}

// probeMember returns an error unless a node responds at the API address addr.
func (c *call) probeMember(ctx context.Context, addr string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "https://"+addr+wire.PathLive, nil)
	if err != nil {
		return err
	}
	resp, err := c.ForwardTransport.RoundTrip(req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// stallWriter fails if the peer stops reading.
type stallWriter struct{ conn net.Conn }

func (w stallWriter) Write(b []byte) (int, error) {
	if err := w.conn.SetWriteDeadline(time.Now().Add(wire.IdleTimeout)); err != nil {
		return 0, err
	}
	return w.conn.Write(b)
}
