package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// stream is one direction of a connection. Unlike net.Pipe it is buffered, because TLS and
// HTTP peers may both write before they read. Writes never block.
type stream struct {
	mu      sync.Mutex
	changed sync.Cond

	data                        bytes.Buffer
	readClosed, writeClosed     bool
	readDeadline, writeDeadline time.Time
}

func newStream() *stream {
	s := new(stream)
	s.changed.L = &s.mu
	return s
}

// update calls change with the lock held and wakes the readers.
func (s *stream) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

// wait blocks until the stream changes or the read deadline expires. The caller holds mu.
func (s *stream) wait() {
	if !s.readDeadline.IsZero() {
		timer := time.AfterFunc(time.Until(s.readDeadline), func() { s.update(func() {}) })
		defer timer.Stop()
	}
	s.changed.Wait()
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

type conn struct {
	local, remote net.Addr
	in, out       *stream
}

func (c *conn) Read(b []byte) (int, error) {
	s := c.in
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.readClosed:
			return 0, c.opError("read", net.ErrClosed)
		case expired(s.readDeadline):
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case s.data.Len() > 0:
			return s.data.Read(b)
		case s.writeClosed:
			return 0, io.EOF
		}
		s.wait()
	}
}

func (c *conn) Write(b []byte) (int, error) {
	s := c.out
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.writeClosed:
		return 0, c.opError("write", net.ErrClosed)
	case expired(s.writeDeadline):
		return 0, c.opError("write", os.ErrDeadlineExceeded)
	case s.readClosed:
		return 0, c.opError("write", syscall.EPIPE)
	}
	s.changed.Broadcast()
	return s.data.Write(b)
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

func (c *conn) Close() error {
	c.in.update(func() { c.in.readClosed = true })
	c.out.update(func() { c.out.writeClosed = true })
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.readDeadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writeDeadline = t })
	return nil
}
