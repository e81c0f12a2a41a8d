package client

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A client that trusts no node CA, but the root above tls_issuer or tls.browser_cert, verifies every
// connection with that root and a host name. It learns the node CAs only to verify status responses.
// It never accepts them for TLS and never stores them, so a node that lies about them gains nothing
// that outlasts its own certificate for the host name.

// rootOnlyProtocol is offered in ALPN and never selected. Without it, nodes take the client for one
// that trusts the node CAs.
const rootOnlyProtocol = "chancery-root"

// dialMember connects to an address that a node has reported. The member's own host name is usually
// not in a certificate below the root, so a root-only client then asks it for the configured name.
//
// With tls_issuer it asks for no other name. The cluster reserves only tls_names for its nodes, so a
// tenant may have a certificate for a member's own host name.
func (c *Client) dialMember(ctx context.Context, dial dialFunc, network, addr string, timeout time.Duration) (net.Conn, error) {
	rootOnly, configured := c.view.Load().rootOnly, c.isConfigured(addr)
	if !rootOnly || configured || !c.namesReserved.Load() {
		conn, err := c.dialAs(ctx, dial, network, addr, addr, timeout)
		if server, ok := conn.(*tls.Conn); ok && rootOnly && configured &&
			strings.HasPrefix(server.ConnectionState().PeerCertificates[0].Subject.CommonName, lifecycle.NodeTLSSubjectPrefix) {
			c.namesReserved.Store(true)
		}
		if !rootOnly || !isRejectedCertificate(err) || slices.Contains(c.configured, "https://"+addr) {
			return conn, err
		}
	}
	name := c.configured[0]
	if gateway := c.gateway.Load(); gateway != nil {
		name = *gateway
	}
	return c.dialAs(ctx, dial, network, addr, hostOf(name), timeout)
}

// statusTrust has the node CAs with which a root-only client verifies status responses.
type statusTrust struct {
	announced atomic.Pointer[string] // the last wire.HeaderMembers

	mu      sync.Mutex // held while fetching, so that concurrent calls share one request
	view    *memberView
	fetched time.Time
}

// statusView returns the view that verifies status responses. retry means that the previous one has
// verified none.
func (c *Client) statusView(ctx context.Context, retry bool) (*memberView, error) {
	if v := c.view.Load(); !v.rootOnly {
		return v, nil
	}
	t := &c.statusTrust
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.view != nil {
		announced, age := t.announced.Load(), time.Since(t.fetched)
		outdated := retry || announced != nil && *announced != t.view.digest
		if age < refreshInterval || !outdated && age < verifyInterval {
			return t.view, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	err := errors.New("no address uses TLS")
	for _, base := range c.Addrs() {
		if !strings.HasPrefix(base, "https://") {
			continue
		}
		var v *memberView
		if v, err = c.fetchStatusView(ctx, base); err == nil {
			t.view = v
			break
		}
	}
	if t.view == nil {
		return nil, fmt.Errorf("%w: no node CA is configured, and the API did not provide them: %w", ErrForged, err)
	}
	t.fetched = time.Now()
	return t.view, nil
}

// fetchStatusView returns the member list that the verified server at base uses itself.
func (c *Client) fetchStatusView(ctx context.Context, base string) (*memberView, error) {
	statements, digest, err := getMembers(ctx, &c.pool, base, rand.Text())
	if err != nil {
		return nil, err
	}
	for _, s := range statements {
		_, claims, err := s.Verify()
		if err != nil || claims.List == nil || claims.List.Digest() != digest {
			continue
		}
		return viewOfList(claims.List)
	}
	return nil, fmt.Errorf("%s did not sign its member list", hostOf(base))
}

func viewOfList(list *wire.MemberList) (*memberView, error) {
	if len(list.Members) == 0 {
		return nil, errors.New("the member list is empty")
	}
	ca, err := x509.ParseCertificate(list.Members[0].CA)
	if err != nil {
		return nil, fmt.Errorf("parse a CA of the member list: %w", err)
	}
	return (&memberView{cluster: clusterOfCA(ca)}).with(list)
}
