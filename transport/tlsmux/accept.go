package tlsmux

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/transport/internal/admission"
)

// serve accepts connections until the port is closed. It continues after errors such as too
// many open files, which pass.
func (m *Mux) serve(port net.Listener) {
	const least, most = 5 * time.Millisecond, time.Second
	delay := least
	for {
		raw, err := port.Accept()
		if err == nil {
			delay = least
			m.admit(raw)
			continue
		}
		if errors.Is(err, net.ErrClosed) || m.context.Err() != nil {
			return
		}
		m.config.Logger.Warn("accept failed, trying again", "address", port.Addr().String(), "err", err, "delay_ms", delay.Milliseconds())
		select {
		case <-time.After(delay):
			delay = min(2*delay, most)
		case <-m.context.Done():
			return
		}
	}
}

// admit starts a handshake if there is room for one. Otherwise it closes the connection at
// once, so that the sender knows that it must come back, and a flood from one host cannot
// take the places of others.
func (m *Mux) admit(raw net.Conn) {
	host, _, err := net.SplitHostPort(raw.RemoteAddr().String())
	if err != nil {
		host = raw.RemoteAddr().String()
	}
	m.mu.Lock()
	ok := !m.closed && m.handshakes < m.config.MaxHandshakes && m.perHost[host] < m.config.MaxPerHost
	if ok {
		m.handshakes++
		m.perHost[host]++
		m.work.Add(1)
	}
	m.mu.Unlock()
	if !ok {
		m.busy.Add(1)
		_ = raw.Close() // nothing has been sent on it
		return
	}
	go func() {
		defer m.work.Done()
		conn, err := m.handshake(raw)
		m.mu.Lock()
		m.handshakes--
		if m.perHost[host]--; m.perHost[host] == 0 {
			delete(m.perHost, host)
		}
		m.mu.Unlock()
		if err != nil {
			_ = raw.Close() // the error of the handshake matters more
			m.count(err)
			m.config.Logger.Debug("handshake failed", "remote", raw.RemoteAddr().String(), "err", err)
			return
		}
		m.deliver(conn)
	}()
}

func (m *Mux) count(err error) {
	if errors.Is(err, ErrNotMember) {
		m.notMember.Add(1)
	} else {
		m.failed.Add(1)
	}
}

func (m *Mux) handshake(raw net.Conn) (*Conn, error) {
	conn, err := m.queue.Run(m.context, admission.NewConn(raw, raw), &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: m.configFor})
	if err != nil {
		return nil, err
	}
	return newConn(m, conn), nil
}

// configFor selects the TLS configuration by the requested protocol. The client must offer
// exactly one. Without ALPN, crypto/tls would accept the client for no protocol; with
// several, it would choose by our preference, and the client could get rules that it did not
// expect.
func (m *Mux) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if len(hello.SupportedProtos) == 1 {
		name := hello.SupportedProtos[0]
		if config, ok := m.server[name]; ok && (name == currentName(name) || !m.upgradedOnly.Load()) {
			return config, nil
		}
	}
	return nil, fmt.Errorf("%w: client offers %.5q", ErrProtocol, hello.SupportedProtos)
}

func (m *Mux) serverConfig(proto string) *tls.Config {
	config := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{proto},
		SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return m.currentCertificate()
		},
	}
	if needsIdentity(proto) {
		// Accept any certificate. The handshake proves that the client has its key, and the
		// key is the identity; the issuer does not matter.
		config.ClientAuth = tls.RequireAnyClientCert
		config.VerifyConnection = func(state tls.ConnectionState) error {
			id := peerOf(state).NodeID
			if !m.config.Member(id) {
				return fmt.Errorf("%w: node %s", ErrNotMember, id)
			}
			return nil
		}
	}
	return config
}

func (m *Mux) currentCertificate() (*tls.Certificate, error) {
	if c := m.certificate.Load(); c != nil {
		return c, nil
	}
	return nil, ErrNoCertificate
}

// deliver registers the connection and queues it for its protocol.
func (m *Mux) deliver(c *Conn) {
	l := m.listeners[c.peer.Protocol]
	closed, evicted := m.register(c)
	m.evicted.Add(uint64(len(evicted)))
	closeAll(evicted)
	// Check again: the node may have been removed since the handshake, and only from here on
	// does Recheck see the connection.
	if needsIdentity(c.peer.Protocol) && !m.config.Member(c.peer.NodeID) {
		m.notMember.Add(1)
		closeAll([]*Conn{c})
		return
	}
	if needsIdentity(c.peer.Protocol) {
		m.recordIP(c)
	}
	if closed || !l.push(c) {
		m.overflow.Add(1)
		closeAll([]*Conn{c})
		return
	}
	m.accepted.Add(1)
}

// register stores the connection, unless the Mux is closed. The number of connections without
// an identity is limited, so that they cannot take the file descriptors that Raft needs. The
// oldest of them is closed first, because a join takes only a moment.
func (m *Mux) register(c *Conn) (closed bool, evicted []*Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return true, nil
	}
	m.live[c] = struct{}{}
	if needsIdentity(c.peer.Protocol) {
		return false, nil
	}
	if n := len(m.strangers) + 1 - m.config.MaxStrangers; n > 0 {
		evicted = slices.Clone(m.strangers[:n])
		m.strangers = slices.Delete(m.strangers, 0, n)
	}
	m.strangers = append(m.strangers, c)
	return false, evicted
}

// forget removes a connection that closes.
func (m *Mux) forget(c *Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.live, c)
	if i := slices.Index(m.strangers, c); i >= 0 {
		m.strangers = slices.Delete(m.strangers, i, i+1)
	}
}

// listener returns the connections of one protocol.
type listener struct {
	address atomic.Pointer[net.Addr]

	mu     sync.Mutex // orders push and Close, so that no connection stays in the queue
	queue  chan *Conn
	done   chan struct{}
	closed bool
}

func (l *listener) push(c *Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	select {
	case l.queue <- c:
		return true
	default:
		return false
	}
}

// Accept returns a *Conn after its handshake.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close refuses new connections of this protocol. The port and the other protocols stay open.
func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	close(l.done)
	for {
		select {
		case c := <-l.queue:
			closeAll([]*Conn{c})
		default:
			return nil
		}
	}
}

// Addr returns the address of the first port, or an empty one before Start.
func (l *listener) Addr() net.Addr {
	if a := l.address.Load(); a != nil {
		return *a
	}
	return &net.TCPAddr{}
}
