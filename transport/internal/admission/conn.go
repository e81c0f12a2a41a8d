package admission

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"time"
)

// handshakeQueueTimeout is longer than QueueTimeout, because TLS has no way to ask for a retry.
const handshakeQueueTimeout = 30 * time.Second

// A Conn is an accepted connection whose handshake and downloads take slots. It lies below TLS and
// HTTP/2, where it can tell computing from waiting for the client.
type Conn struct {
	net.Conn
	socket net.Conn
	peeked []byte // returned by the next Read

	handshake atomic.Pointer[handshake]    // set while one runs
	idle      atomic.Pointer[idleTimeouts] // see SetIdle
	occupants atomic.Int32                 // see Gate.occupy
	downloads atomic.Int32                 // running on this connection
	writes    atomic.Pointer[queue]        // set before downloads becomes positive
}

// NewConn wraps c. socket is c or the TCP connection below it, to which downloads write directly.
func NewConn(c, socket net.Conn) *Conn { return &Conn{Conn: c, socket: socket} }

// Peek waits for the first byte without consuming it.
func (c *Conn) Peek(timeout time.Duration) (byte, error) {
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return 0, err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(c.Conn, first); err != nil {
		return 0, err
	}
	c.peeked = first
	return first[0], c.SetReadDeadline(time.Time{})
}

type idleTimeouts struct{ firstByte, header time.Duration }

// SetIdle makes the next Read wait up to firstByte, and only then start the header timeout. net/http
// does that for every HTTP/1 request but the first.
func (c *Conn) SetIdle(firstByte, header time.Duration) {
	c.idle.Store(&idleTimeouts{firstByte, header})
}

// SetActive cancels SetIdle. A request that arrives with the handshake causes no Read.
func (c *Conn) SetActive() { c.idle.Store(nil) }

func (c *Conn) readIdle(p []byte, t *idleTimeouts) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(t.firstByte)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	if err != nil {
		return n, err
	}
	return n, c.SetReadDeadline(time.Now().Add(t.header))
}

func (c *Conn) Read(p []byte) (int, error) {
	if n := copy(p, c.peeked); n > 0 {
		c.peeked = nil
		return n, nil
	}
	if t := c.idle.Swap(nil); t != nil {
		return c.readIdle(p, t)
	}
	h := c.handshake.Load()
	if h == nil {
		return c.Conn.Read(p)
	}
	h.release()
	n, err := c.Conn.Read(p)
	if err != nil {
		return n, err
	}
	if err := h.acquire(c); err != nil {
		return 0, err
	}
	return n, nil
}

func (c *Conn) Write(p []byte) (int, error) {
	if h := c.handshake.Load(); h != nil {
		h.release()
	}
	if c.downloads.Load() > 0 {
		return writeQueued(c.socket, c.writes.Load(), p)
	}
	return c.Conn.Write(p)
}

// ReadFrom lets the kernel send a download that is an io.SectionReader of a file.
func (c *Conn) ReadFrom(r io.Reader) (int64, error) {
	if c.downloads.Load() > 0 {
		if n, handled, err := sendFileQueued(c.socket, c.writes.Load(), r); handled {
			return n, err
		}
	}
	return io.Copy(struct{ io.Writer }{c}, r)
}

// CloseWrite lets net/http deliver an error response to a client that is still sending.
func (c *Conn) CloseWrite() error {
	if tcp, ok := c.socket.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// Handshakes admits the TLS handshakes of one listener. It is safe for concurrent use.
type Handshakes struct {
	queue   *queue
	timeout time.Duration
}

// NewHandshakes limits each handshake to timeout, not counting the time in the queue.
func NewHandshakes(timeout time.Duration) *Handshakes {
	return &Handshakes{queue: newQueue(processorSlots(), handshakeQueueTimeout), timeout: timeout}
}

// Run performs the server's handshake on c. The result is not nil even if the handshake fails.
func (hs *Handshakes) Run(ctx context.Context, c *Conn, config *tls.Config) (*tls.Conn, error) {
	conn := tls.Server(c, config)
	h := &handshake{ctx: ctx, queue: hs.queue, deadline: time.Now().Add(hs.timeout)}
	if err := c.SetDeadline(h.deadline); err != nil {
		return conn, err
	}
	c.handshake.Store(h)
	defer c.handshake.Store(nil)
	defer h.release()
	if err := conn.HandshakeContext(ctx); err != nil {
		return conn, err
	}
	return conn, c.SetDeadline(time.Time{})
}

// A handshake holds a slot from each read until the next read or write. It belongs to one goroutine.
type handshake struct {
	ctx      context.Context
	queue    *queue
	deadline time.Time
	admitted bool
	held     bool
}

func (h *handshake) acquire(c *Conn) error {
	queued, first := time.Now(), !h.admitted
	if !first {
		h.queue.resume()
	} else if err := h.queue.acquire(h.ctx); err != nil {
		return err
	}
	h.admitted, h.held = true, true
	// The requests that follow a handshake may need no slot. Letting all runnable goroutines go
	// first admits connections only as fast as the node serves them.
	runtime.Gosched()
	// Work for clients that have timed out would make the following ones time out too.
	if first && time.Since(queued) > time.Second && peerClosed(c.socket) {
		return io.EOF
	}
	h.deadline = h.deadline.Add(time.Since(queued))
	return c.SetDeadline(h.deadline)
}

func (h *handshake) release() {
	if h.held {
		h.held = false
		h.queue.release()
	}
}

// writeInTurn is writeQueued for a connection without non-blocking writes. It returns the slot first,
// so it paces writes without limiting how many run at once.
func writeInTurn(c net.Conn, q *queue, p []byte) (int, error) {
	q.resume()
	q.release()
	return c.Write(p)
}
