// Package tlsmux serves several protocols on one TCP port, by ALPN over TLS 1.3, and says
// which node is at the other end.
//
// Threat model: anybody can connect. So there are limits for unauthenticated peers:
// handshakes at the same time, in total and per remote host, the duration of each,
// connections that wait to be accepted, and open connections without an identity. For raft
// and peer, a node is identified by the SHA-256 of its certificate's public key (SPKI), and
// it must be a member of the committed configuration. Issuer and dates of the certificate do
// not matter here, so an expired certificate never stops Raft. The layers above get the
// dates, and refuse what an expired node may not do. Clients of the join protocol have no
// identity. There is no session resumption, so the membership is checked for every
// connection.
//
// Concurrency: any goroutine may use a Mux. Its lock mu protects the tables of connections,
// handshakes and addresses, and nothing blocks while holding it.
package tlsmux

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/internal/admission"
)

// Protocols, as named in ALPN. The number is part of the name, so that an incompatible
// successor can share the port.
const (
	Raft = "chancery-raft/2" // Raft's messages, between members
	Peer = "chancery-peer/2" // package peer: typed calls over HTTP/1.1, between members
	Join = "chancery-join/1" // HTTP/1.1 for a node that is not a member yet
)

var protocols = []string{Raft, Peer, Join}

// previousNames are the names of the protocols in releases that cannot migrate a cluster. Only the
// names differ.
var previousNames = map[string]string{Raft: "chancery-raft/1", Peer: "chancery-peer/1"}

// currentName returns the constant of this package for a name in ALPN.
func currentName(name string) string {
	for current, previous := range previousNames {
		if name == previous {
			return current
		}
	}
	return name
}

// needsIdentity reports whether a protocol is for members only.
func needsIdentity(proto string) bool { return proto != Join }

// Errors of this package, wrapped with the addresses and ids concerned.
var (
	// ErrProtocol is returned when the two ends have no protocol in common.
	ErrProtocol = errors.New("no common protocol")
	// ErrNotMember is returned when the other end is not in the committed configuration.
	ErrNotMember = errors.New("not a member of the cluster")
	// ErrIdentity is returned by Dial when another node answers at the address.
	ErrIdentity = errors.New("another node answers at this address")
	// ErrNoCertificate is returned until SetCertificate has been called.
	ErrNoCertificate = errors.New("this node has no certificate yet")
)

// Config configures a Mux. Zero limits mean the defaults, which the comments name.
type Config struct {
	// Member reports whether a node is in the committed configuration. Every handshake calls
	// it, so it must not block.
	Member func(lifecycle.NodeID) bool
	Logger *slog.Logger
	// Dial opens the connections of Mux.Dial. If nil, a net.Dialer is used.
	Dial DialFunc
	// LastIPs is the result of Mux.LastIPs in an earlier process. It may be nil.
	LastIPs map[lifecycle.NodeID]netip.Addr

	HandshakeTimeout time.Duration // 5 s
	MaxHandshakes    int           // 256, at once
	MaxPerHost       int           // 64, handshakes at once from one remote IP address
	QueueLength      int           // 64, connections of one protocol waiting for Accept
	MaxStrangers     int           // 256, open connections without an identity
}

// Counters are counts since the start of the process.
type Counters struct {
	Accepted  uint64 // passed to a listener
	Busy      uint64 // closed unread: too many handshakes
	Failed    uint64 // failed handshakes: invalid data, timeout, wrong protocol
	NotMember uint64 // refused handshakes: unknown node
	Overflow  uint64 // closed after the handshake, because the listener did not accept fast enough
	Evicted   uint64 // connections without an identity that were closed for a new one
}

// Mux serves the protocols of one TLS port.
type Mux struct {
	config       Config
	certificate  atomic.Pointer[tls.Certificate]
	upgradedOnly atomic.Bool            // see RequireUpgradedPeers
	server       map[string]*tls.Config // by name in ALPN, immutable
	listeners    map[string]*listener   // by protocol, immutable
	context      context.Context        // ends with Close, and with it all handshakes
	cancel       context.CancelFunc
	work         sync.WaitGroup
	queue        *admission.Handshakes

	accepted, busy, failed, notMember, overflow, evicted atomic.Uint64

	mu         sync.Mutex
	closed     bool
	ports      []net.Listener
	live       map[*Conn]struct{}
	strangers  []*Conn // connections in live without an identity, oldest first
	handshakes int
	perHost    map[string]int
	lastIPs    map[lifecycle.NodeID]netip.Addr
}

// New makes a Mux. It serves nothing before Start and SetCertificate.
func New(config Config) *Mux {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	if config.Dial == nil {
		config.Dial = new(net.Dialer).DialContext
	}
	setDefault(&config.HandshakeTimeout, 5*time.Second)
	setDefault(&config.MaxHandshakes, 256)
	setDefault(&config.MaxPerHost, 64)
	setDefault(&config.QueueLength, 64)
	setDefault(&config.MaxStrangers, 256)
	m := &Mux{
		config:    config,
		queue:     admission.NewHandshakes(config.HandshakeTimeout),
		server:    map[string]*tls.Config{},
		listeners: map[string]*listener{},
		live:      map[*Conn]struct{}{},
		perHost:   map[string]int{},
		lastIPs:   map[lifecycle.NodeID]netip.Addr{},
	}
	maps.Copy(m.lastIPs, config.LastIPs)
	m.context, m.cancel = context.WithCancel(context.Background())
	for _, proto := range protocols {
		m.server[proto] = m.serverConfig(proto)
		m.listeners[proto] = &listener{queue: make(chan *Conn, config.QueueLength), done: make(chan struct{})}
	}
	for _, name := range previousNames {
		m.server[name] = m.serverConfig(name)
	}
	return m
}

// RequireUpgradedPeers sets whether new connections to and from nodes that know only the protocols'
// previous names are refused.
func (m *Mux) RequireUpgradedPeers(required bool) { m.upgradedOnly.Store(required) }

func setDefault[T int | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

// SetCertificate sets this node's certificate, for both directions. Existing connections keep
// the old one.
func (m *Mux) SetCertificate(c *tls.Certificate) { m.certificate.Store(c) }

// Listener returns the connections of one protocol. It panics if proto is not a constant of
// this package.
func (m *Mux) Listener(proto string) net.Listener {
	l, ok := m.listeners[proto]
	if !ok {
		panic("tlsmux: unknown protocol " + proto)
	}
	return l
}

// Start serves a port until Close, which also closes the port.
func (m *Mux) Start(port net.Listener) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return errors.Join(fmt.Errorf("serve %s: %w", port.Addr(), net.ErrClosed), port.Close())
	}
	m.ports = append(m.ports, port)
	for _, l := range m.listeners {
		l.address.CompareAndSwap(nil, new(port.Addr()))
	}
	m.work.Go(func() { m.serve(port) })
	return nil
}

// Counters returns all counters.
func (m *Mux) Counters() Counters {
	return Counters{m.accepted.Load(), m.busy.Load(), m.failed.Load(), m.notMember.Load(), m.overflow.Load(), m.evicted.Load()}
}

// Recheck closes every connection whose node is not a member any more. Call it after a node
// was removed from the committed configuration.
func (m *Mux) Recheck() {
	m.mu.Lock()
	var gone []*Conn
	for c := range m.live {
		if needsIdentity(c.peer.Protocol) && !m.config.Member(c.peer.NodeID) {
			gone = append(gone, c)
		}
	}
	m.mu.Unlock()
	closeAll(gone)
}

// Close closes the ports and all connections, ends all handshakes, and waits for the Mux's
// goroutines.
func (m *Mux) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	ports := m.ports
	live := make([]*Conn, 0, len(m.live))
	for c := range m.live {
		live = append(live, c)
	}
	m.mu.Unlock()

	m.cancel()
	var errs []error
	for _, p := range ports {
		if err := p.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	for _, l := range m.listeners {
		_ = l.Close() // never fails
	}
	closeAll(live)
	m.work.Wait()
	return errors.Join(errs...)
}

func closeAll(conns []*Conn) {
	for _, c := range conns {
		_ = c.NetConn().Close() // at once and without a TLS alert, because the peer may not read
		_ = c.Close()           // removes it from the table; the socket is closed already
	}
}
