package tlsmux

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Dial connects to a member. The node at the address must have the key of want; otherwise the
// error wraps ErrIdentity. The certificate's text and dates do not matter. In TLS 1.3, the
// first read returns an error if the server refuses this node's own certificate. If the address
// contains a name that does not lead to the node, Dial also tries the node's last IP address.
func (m *Mux) Dial(ctx context.Context, address, proto string, want lifecycle.NodeID) (*Conn, error) {
	c, err := dialWithFallback(ctx, m, address, want, func(ctx context.Context, target string) (*Conn, error) {
		c, err := m.dialMember(ctx, target, proto, want)
		previous, renamed := previousNames[proto]
		switch {
		case !renamed || !isAlert(err):
			return c, err
		case m.upgradedOnly.Load():
			return nil, fmt.Errorf("the node may not be upgraded yet: %w", err)
		}
		// A server accepts only a client that offers a single name, so this takes a second handshake.
		return m.dialMember(ctx, target, previous, want)
	})
	if err == nil {
		m.recordIP(c)
	}
	return c, err
}

// isAlert reports whether the server has ended the handshake with a TLS alert.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

func (m *Mux) dialMember(ctx context.Context, address, proto string, want lifecycle.NodeID) (*Conn, error) {
	return dial(ctx, m.config.Dial, address, &tls.Config{
		NextProtos: []string{proto},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return m.currentCertificate()
		},
		VerifyConnection: func(state tls.ConnectionState) error {
			if got := peerOf(state).NodeID; got != want {
				return fmt.Errorf("%w: node %s answers for node %s: check its advertised address", ErrIdentity, got.Short(), want.Short())
			}
			return nil
		},
	})
}

// DialJoin connects to a cluster that this node does not belong to yet. verify gets the
// server's chain and must compare it with the CA in the join token.
func DialJoin(ctx context.Context, address string, verify func(chain []*x509.Certificate) error) (*Conn, error) {
	return dial(ctx, new(net.Dialer).DialContext, address, &tls.Config{
		NextProtos: []string{Join},
		VerifyConnection: func(state tls.ConnectionState) error {
			return verify(state.PeerCertificates)
		},
	})
}

func dial(ctx context.Context, connect DialFunc, address string, config *tls.Config) (*Conn, error) {
	config.MinVersion = tls.VersionTLS13
	// Neither chain nor host name prove anything here. VerifyConnection checks the key.
	config.InsecureSkipVerify = true //nolint:gosec // see above
	proto := config.NextProtos[0]
	raw, err := connect(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	err = conn.HandshakeContext(ctx)
	if got := conn.ConnectionState().NegotiatedProtocol; err == nil && got != proto {
		err = fmt.Errorf("%w: asked for %s, server speaks %q", ErrProtocol, proto, got)
	}
	if err != nil {
		_ = raw.Close() // the error of the handshake matters more
		return nil, fmt.Errorf("connect to %s (%s): %w", address, proto, err)
	}
	return newConn(nil, conn), nil
}
