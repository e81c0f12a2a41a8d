package tlsmux

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"net"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// PeerInfo describes the other end of a connection, as the handshake has verified it.
type PeerInfo struct {
	Protocol string
	NodeID   lifecycle.NodeID // "" if the protocol needs no identity
	// Validity of the peer's certificate. This package does not enforce it.
	NotBefore, NotAfter time.Time
}

// Expired reports whether the peer's certificate is outside its validity period. Ask at the
// time of use, because a connection may stay open for days.
func (p PeerInfo) Expired(now time.Time) bool {
	return now.Before(p.NotBefore) || now.After(p.NotAfter)
}

func peerOf(state tls.ConnectionState) PeerInfo {
	p := PeerInfo{Protocol: currentName(state.NegotiatedProtocol)}
	if len(state.PeerCertificates) > 0 {
		leaf := state.PeerCertificates[0]
		sum := sha256.Sum256(leaf.RawSubjectPublicKeyInfo)
		p.NodeID = lifecycle.NodeID(hex.EncodeToString(sum[:]))
		p.NotBefore, p.NotAfter = leaf.NotBefore, leaf.NotAfter
	}
	return p
}

// Conn is a connection after its handshake. It embeds *tls.Conn but has another type, so that
// net/http speaks plain HTTP/1.1 over it and does not look for HTTP/2.
type Conn struct {
	*tls.Conn
	peer PeerInfo
	mux  *Mux // nil for an outgoing connection
	once sync.Once
}

func newConn(m *Mux, conn *tls.Conn) *Conn {
	return &Conn{Conn: conn, peer: peerOf(conn.ConnectionState()), mux: m}
}

// Peer returns the other end.
func (c *Conn) Peer() PeerInfo { return c.peer }

// Close closes the connection. It may be called more than once.
func (c *Conn) Close() error {
	c.once.Do(func() {
		if c.mux != nil {
			c.mux.forget(c)
		}
	})
	return c.Conn.Close()
}

type contextKey struct{}

// ConnContext is for http.Server.ConnContext. It stores the peer, which handlers get from
// PeerFrom.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if conn, ok := c.(*Conn); ok {
		return context.WithValue(ctx, contextKey{}, conn.peer)
	}
	return ctx
}

// PeerFrom returns the peer that ConnContext stored. If ok is false, the request did not come
// through this package: refuse it.
func PeerFrom(ctx context.Context) (p PeerInfo, ok bool) {
	p, ok = ctx.Value(contextKey{}).(PeerInfo)
	return p, ok
}
