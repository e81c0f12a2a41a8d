package api

import (
	"net/http"
	"net/netip"

	"github.com/chancery-project/chancery/transport"
)

// headerClientAddr carries the client's address when a follower relays a request to the leader.
const headerClientAddr = "Chancery-Client-Address"

// withRelayedClient returns r with the address of the original client if another node relayed it.
// The header is ignored unless the connection has a node's certificate.
func (a *API) withRelayedClient(r *http.Request) *http.Request {
	values := r.Header[headerClientAddr]
	if len(values) != 1 || a.IsNode == nil || r.TLS == nil {
		return r
	}
	client, err := netip.ParseAddrPort(values[0])
	if err != nil || !a.IsNode(r.TLS.PeerCertificates) {
		return r
	}
	return transport.WithRemoteAddr(r, netip.AddrPortFrom(client.Addr().WithZone(""), client.Port()))
}
