package tlsmux

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A node that restarts with a new IP address, as every pod does, stays unreachable by name until
// DNS caches expire. It can still connect to the others, so the Mux records the IP address of each
// member's last handshake, and dials it when the name does not work. That address may belong to a
// NAT gateway, or by now to another host, so it is only a fallback, and the node's key must answer
// there too. A member can change only its own entry, and only to an address that it connects from.
const (
	fallbackDelay   = 250 * time.Millisecond // as in RFC 8305
	fallbackTimeout = 2 * time.Second
)

// LastIPs returns the IP address at which each node last proved its key.
func (m *Mux) LastIPs() map[lifecycle.NodeID]netip.Addr {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.lastIPs)
}

// recordIP stores the address of a connection whose peer is a verified member.
func (m *Mux) recordIP(c *Conn) {
	remote, err := netip.ParseAddrPort(c.RemoteAddr().String())
	if err != nil {
		return // not TCP
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastIPs[c.peer.NodeID] = remote.Addr().Unmap()
}

// fallbackFor returns address with the node's last IP address as its host. It returns "" if there
// is none, or if address contains no name.
func (m *Mux) fallbackFor(address string, node lifecycle.NodeID) string {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil {
		return ""
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if ip := m.lastIPs[node]; ip.IsValid() {
		return net.JoinHostPort(ip.String(), port)
	}
	return ""
}

// DialPort opens a plain connection to address, which is another port of the member whose node port
// is nodeAddress. It uses the fallback only if both have the same host, and only after the member's
// key has answered on the node port there.
func (m *Mux) DialPort(ctx context.Context, address, nodeAddress string, want lifecycle.NodeID) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	nodeHost, nodePort, nodeErr := net.SplitHostPort(nodeAddress)
	if err != nil || nodeErr != nil || host != nodeHost {
		return m.config.Dial(ctx, "tcp", address)
	}
	return dialWithFallback(ctx, m, address, want, func(ctx context.Context, target string) (net.Conn, error) {
		if ip, _, err := net.SplitHostPort(target); err == nil && target != address {
			proof, err := m.dialMember(ctx, net.JoinHostPort(ip, nodePort), Peer, want)
			if err != nil {
				return nil, err
			}
			_ = proof.Close() // only its handshake was needed
		}
		return m.config.Dial(ctx, "tcp", target)
	})
}

// dialWithFallback returns the first connection to address or to a fallback, or else the error of
// address. It keeps looking for a new fallback while it waits, because an attempt to reach a node's
// former IP address often hangs until after the node has restarted.
func dialWithFallback[C net.Conn](ctx context.Context, m *Mux, address string, node lifecycle.NodeID, connect func(context.Context, string) (C, error)) (C, error) {
	type attempt struct {
		target string
		conn   C
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, returned := make(chan attempt), make(chan struct{})
	defer close(returned)
	try := func(ctx context.Context, target string) {
		conn, err := connect(ctx, target)
		select {
		case results <- attempt{target, conn, err}:
		case <-returned:
			if err == nil {
				_ = conn.Close() // another attempt was faster
			}
		}
	}
	go try(ctx, address)
	ticker := time.NewTicker(fallbackDelay)
	defer ticker.Stop()
	var named attempt
	for pending, tried := 1, ""; pending > 0; {
		select {
		case a := <-results:
			if a.err == nil {
				return a.conn, nil
			}
			if pending--; a.target == address {
				named = a
			}
		case <-ticker.C:
		}
		if fallback := m.fallbackFor(address, node); fallback != tried && ctx.Err() == nil {
			pending, tried = pending+1, fallback
			go func() {
				ctx, cancel := context.WithTimeout(ctx, fallbackTimeout)
				defer cancel()
				try(ctx, fallback)
			}()
		}
	}
	return named.conn, named.err
}
