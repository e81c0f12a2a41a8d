package transport

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/chancery-project/chancery/transport/internal/admission"
)

// A ProxyHeader is the way in which a proxy reports the client's address. A listener reads only
// one, because a proxy that sets one passes the other on from the client unchecked.
type ProxyHeader string

const (
	ForwardedFor  ProxyHeader = "x-forwarded-for" // for proxies that terminate HTTP
	ProxyProtocol ProxyHeader = "proxy-protocol"  // version 1 or 2, for TCP load balancers
)

// TrustedProxies are the peers of one listener that may report a client's address. The zero value
// trusts nobody.
type TrustedProxies struct {
	networks []netip.Prefix
	header   ProxyHeader
}

// ParseTrustedProxies parses a list of IP addresses and CIDR networks.
func ParseTrustedProxies(addresses []string, header ProxyHeader) (TrustedProxies, error) {
	if len(addresses) == 0 && header == "" {
		return TrustedProxies{}, nil
	}
	if len(addresses) == 0 || header != ForwardedFor && header != ProxyProtocol {
		return TrustedProxies{}, fmt.Errorf("set both the addresses and the header, which must be %q or %q", ForwardedFor, ProxyProtocol)
	}
	p := TrustedProxies{header: header}
	for _, s := range addresses {
		network, err := netip.ParsePrefix(s)
		if ip, ipErr := netip.ParseAddr(s); ipErr == nil {
			network, err = ip.Unmap().Prefix(ip.Unmap().BitLen())
		}
		if err != nil || network.Addr().Is4In6() {
			return TrustedProxies{}, fmt.Errorf("%q is not an IP address or a network such as 10.0.0.0/24", s)
		}
		if network.Bits() == 0 {
			return TrustedProxies{}, fmt.Errorf("%q would let every client choose its address: list only the proxies", s)
		}
		p.networks = append(p.networks, network)
	}
	return p, nil
}

func (p TrustedProxies) trusts(ip netip.Addr) bool {
	return slices.ContainsFunc(p.networks, func(n netip.Prefix) bool { return n.Contains(ip) })
}

// parseIP parses an IP address with an optional port. The result is invalid if s is neither.
func parseIP(s string) netip.Addr {
	if withPort, err := netip.ParseAddrPort(s); err == nil {
		return withPort.Addr().Unmap().WithZone("")
	}
	ip, _ := netip.ParseAddr(strings.Trim(s, "[]"))
	return ip.Unmap().WithZone("")
}

// listener requires a PROXY header from trusted peers, and does not look for one from others.
func (p TrustedProxies) listener(l net.Listener, timeout time.Duration) net.Listener {
	if p.header != ProxyProtocol {
		return l
	}
	return &proxyproto.Listener{Listener: l, ReadHeaderTimeout: timeout,
		ConnPolicy: func(o proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
			if p.trusts(parseIP(o.Upstream.String())) {
				return proxyproto.REQUIRE, nil
			}
			return proxyproto.SKIP, nil
		}}
}

// handler replaces RemoteAddr with the address that trusted proxies report in X-Forwarded-For. That
// header has no port, so the port is 0.
func (p TrustedProxies) handler(next http.Handler) http.Handler {
	if p.header != ForwardedFor {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer := parseIP(r.RemoteAddr)
		if client := p.client(peer, r.Header["X-Forwarded-For"]); client != peer {
			r = WithRemoteAddr(r, netip.AddrPortFrom(client, 0))
		}
		next.ServeHTTP(w, r)
	})
}

// client follows X-Forwarded-For from the right for as long as a trusted proxy wrote the entry.
// Everything further left came from the client.
func (p TrustedProxies) client(peer netip.Addr, forwardedFor []string) netip.Addr {
	for rest := strings.Join(forwardedFor, ","); p.trusts(peer); {
		comma := strings.LastIndexByte(rest, ',')
		previous := parseIP(strings.TrimSpace(rest[comma+1:]))
		if !previous.IsValid() {
			break
		}
		peer, rest = previous, rest[:max(comma, 0)]
	}
	return peer
}

// WithRemoteAddr returns a shallow copy of r with another client address.
func WithRemoteAddr(r *http.Request, client netip.AddrPort) *http.Request {
	out := *r
	out.RemoteAddr = client.String()
	return &out
}

// SocketAddr returns the address of the other end of the request's TCP connection. Unlike
// RemoteAddr, it never comes from a proxy's header.
func SocketAddr(r *http.Request) string {
	if p, ok := r.Context().Value(connKey{}).(*peer); ok {
		return p.socket.String()
	}
	return r.RemoteAddr
}

func withConn(ctx context.Context, c net.Conn) context.Context {
	conn := bottom(c).(*admission.Conn)
	return context.WithValue(ctx, connKey{}, &peer{conn: conn, socket: socketOf(conn.Conn).RemoteAddr()})
}

// socketOf returns the connection below the PROXY protocol.
func socketOf(c net.Conn) net.Conn {
	if proxied, ok := c.(*proxyproto.Conn); ok {
		return proxied.Raw()
	}
	return c
}
