package transport

import (
	"container/list"
	"crypto/sha256"
	"encoding/hex"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/chancery-project/chancery/transport/internal/admission"
)

// connections limits the open connections of a server. If there is one too many, it closes
// the connection that has been idle longest, or the new one if all are busy.
type connections struct {
	most int

	mu   sync.Mutex                 // protects the fields below; held over no I/O but Close
	open map[net.Conn]*list.Element // by the connection that the listener accepted
	idle *list.List                 // of net.Conn, longest idle first; a busy connection has a nil element in open
}

func newConnections(most int) *connections {
	return &connections{most: most, open: map[net.Conn]*list.Element{}, idle: list.New()}
}

// state is the ConnState hook of the server.
func (c *connections) state(conn net.Conn, s http.ConnState) {
	if raw, ok := bottom(conn).(*admission.Conn); ok && s == http.StateActive {
		raw.SetActive()
	}
	if victim := c.move(conn, s); victim != nil {
		_ = victim.Close() // an error could not be handled
	}
}

func (c *connections) move(conn net.Conn, s http.ConnState) (victim net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := bottom(conn)
	e, known := c.open[key]
	if e != nil {
		c.idle.Remove(e)
	}
	switch s {
	case http.StateClosed, http.StateHijacked:
		delete(c.open, key)
	case http.StateActive:
		c.open[key] = nil
	case http.StateNew, http.StateIdle:
		if s == http.StateNew && !known && len(c.open) >= c.most {
			oldest := c.idle.Front()
			if oldest == nil {
				return conn
			}
			victim = oldest.Value.(net.Conn)
			c.idle.Remove(oldest)
			delete(c.open, bottom(victim))
		}
		c.open[key] = c.idle.PushBack(conn)
	}
	return victim
}

// peer is stored with a connection, so that the key of a client certificate is hashed only
// once.
type peer struct {
	conn   *admission.Conn
	socket net.Addr // see SocketAddr

	rejected atomic.Bool // see NoteAuthentication

	once sync.Once
	spki string
}

type connKey struct{}

// PeerSPKI returns the hex SHA-256 of the public key (SPKI) of the client certificate, ""
// without one. The handshake has proven that the client has the private key. Who signed the
// certificate does not matter: the state says whose key it is.
func PeerSPKI(r *http.Request) string {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return ""
	}
	hash := func() string {
		sum := sha256.Sum256(r.TLS.PeerCertificates[0].RawSubjectPublicKeyInfo)
		return hex.EncodeToString(sum[:])
	}
	c, ok := r.Context().Value(connKey{}).(*peer)
	if !ok {
		return hash()
	}
	c.once.Do(func() { c.spki = hash() })
	return c.spki
}
