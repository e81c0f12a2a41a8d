package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"

	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

// recordHandshake is the first byte of every TLS connection (RFC 8446 section 5.1). No HTTP
// request begins with it.
const recordHandshake = 0x16

// handshakeTimeouts is the time for a client's part of the handshake, in header timeouts. A proxy that
// opens thousands of connections is slow on each, and one that is dropped comes back. Waiting holds no slot.
const handshakeTimeouts = 4

// admissionListener returns every connection as an *admission.Conn.
type admissionListener struct{ net.Listener }

func (l admissionListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return admission.NewConn(c, socketOf(c)), nil
}

// tlsListener completes the TLS handshakes of an admissionListener's connections, because net/http
// would run any number of them at once. With PlainToo, the first byte of a connection tells TLS from
// plain HTTP. Connections that have sent nothing yet do not block others, and count as open.
type tlsListener struct {
	net.Listener
	options    ServerOptions
	handshakes *admission.Handshakes
	conns      *connections

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	start  sync.Once
	ready  chan net.Conn
	failed chan error
}

func newTLSListener(l net.Listener, o ServerOptions, conns *connections) *tlsListener {
	b := &tlsListener{Listener: l, options: o, handshakes: admission.NewHandshakes(handshakeTimeouts * o.HeaderTimeout), conns: conns, ready: make(chan net.Conn), failed: make(chan error)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// Accept returns a *tls.Conn for a TLS connection, because net/http recognizes TLS by this
// type, and otherwise the plain connection.
func (b *tlsListener) Accept() (net.Conn, error) {
	b.start.Do(func() { go b.accept() })
	select {
	case c := <-b.ready:
		return c, nil
	case err := <-b.failed:
		return nil, err
	case <-b.ctx.Done():
		return nil, net.ErrClosed
	}
}

// accept passes errors to the server, which pauses after a temporary one and then accepts
// again.
func (b *tlsListener) accept() {
	for {
		raw, err := b.Listener.Accept()
		if err == nil {
			b.conns.state(raw, http.StateNew)
			go b.listen(raw.(*admission.Conn))
			continue
		}
		select {
		case b.failed <- err:
		case <-b.ctx.Done():
			return
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// listen passes one connection to Accept, or closes it.
func (b *tlsListener) listen(raw *admission.Conn) {
	stop := context.AfterFunc(b.ctx, func() { _ = raw.Close() }) // it has carried no request
	conn, err := b.negotiate(raw)
	if stop() && err == nil {
		select {
		case b.ready <- conn:
			return
		case <-b.ctx.Done():
		}
	}
	b.conns.state(raw, http.StateClosed)
	_ = raw.Close() // it has failed, or the server stops
}

func (b *tlsListener) negotiate(raw *admission.Conn) (net.Conn, error) {
	if b.options.PlainToo {
		if first, err := raw.Peek(handshakeTimeouts * b.options.HeaderTimeout); err != nil || first != recordHandshake {
			return raw, err
		}
	}
	conn, err := b.handshakes.Run(b.ctx, raw, b.options.TLS)
	if _, notTLS := errors.AsType[tls.RecordHeaderError](err); notTLS {
		return conn, nil // net/http gets the same error, and tells an HTTP client to use HTTPS
	}
	if err != nil {
		b.options.Logger.Debug("TLS handshake failed", "remote", socketOf(raw.Conn).RemoteAddr(), "err", err)
		return conn, err
	}
	// A client whose request timed out in the queue keeps the connection for its retry. Closing it
	// would waste every handshake for as long as the queue stays long.
	if conn.ConnectionState().NegotiatedProtocol != "h2" {
		raw.SetIdle(wire.IdleTimeout, b.options.HeaderTimeout)
	}
	return conn, nil
}

func (b *tlsListener) Close() error {
	b.cancel()
	return b.Listener.Close()
}

// bottom returns the connection that the listener accepted, without TLS.
func bottom(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}
