// Package memnet provides in-memory connections for tests that use testing/synctest, whose
// clock does not advance while a goroutine waits for a real socket.
//
// Addresses look like loopback addresses and are unique in the process, but no socket is
// opened. A listener and its clients must be in the same bubble, or all outside of one.
package memnet

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

var (
	lastAddr  atomic.Uint32
	listeners sync.Map // address string -> *listener
)

func newAddr() *net.TCPAddr {
	const firstPort, ports = 1024, 1<<16 - 1024
	n := int(lastAddr.Add(1))
	host := 1 + n/ports
	return &net.TCPAddr{IP: net.IPv4(127, 0, byte(host>>8), byte(host)), Port: firstPort + n%ports}
}

type listener struct {
	addr net.Addr

	mu      sync.Mutex
	changed sync.Cond
	backlog []net.Conn
	closed  bool
}

// Listen returns a listener with a new address.
func Listen() net.Listener {
	l := &listener{addr: newAddr()}
	l.changed.L = &l.mu
	listeners.Store(l.addr.String(), l)
	return l
}

// Dial connects to a listener. As with TCP, it does not wait for Accept.
func Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return DialFrom(ctx, newAddr(), address)
}

// DialFrom is like Dial with the given local address.
func DialFrom(ctx context.Context, local net.Addr, address string) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	found, ok := listeners.Load(address)
	if !ok {
		return nil, refused
	}
	l := found.(*listener)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, refused
	}
	up, down := newStream(), newStream()
	l.backlog = append(l.backlog, &conn{local: l.addr, remote: local, in: up, out: down})
	l.changed.Signal()
	return &conn{local: local, remote: l.addr, in: down, out: up}, nil
}

func (l *listener) Accept() (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, net.ErrClosed
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	listeners.Delete(l.addr.String())
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.backlog {
		_ = c.Close() // never fails
	}
	l.backlog, l.closed = nil, true
	l.changed.Broadcast()
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
