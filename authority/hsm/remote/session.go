//go:build unix

package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
)

// grace is how long a caller whose context has ended waits for the answer whether its call
// was still queued, or is in the device and may have an effect.
const grace = 100 * time.Millisecond

// session is one process with a key store.
type session struct {
	process process
	conn    *socket
	link    *link
	bound   int
	grace   time.Duration

	mu    sync.Mutex // protects the fields below
	calls map[uint64]*call
	last  uint64
	gone  error // set when there will be no further answers

	heard   atomic.Uint64 // number of received frames
	loginAt atomic.Int64  // time of the last login attempt, in ns since 1970; 0 = none
	hung    atomic.Pointer[string]
	ended   chan struct{} // closed after the process has ended and cause was set
	cause   string
}

// call is a call that waits for its answer.
type call struct {
	done   chan struct{} // capacity 1
	answer []byte
	failed error
}

// openingCall is the number of the first call, which opens the key store.
const openingCall = 1

var calls = sync.Pool{New: func() any { return &call{done: make(chan struct{}, 1)} }}

func newSession(p process, conn *socket, bound int) *session {
	return &session{process: p, conn: conn, link: newLink(conn), bound: bound, grace: grace, calls: map[uint64]*call{}, ended: make(chan struct{})}
}

// enter adds a call to the table, so that the reader can deliver its answer.
func (s *session) enter() (*call, uint64, error) {
	c := calls.Get().(*call)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return nil, 0, s.gone
	}
	if len(s.calls) >= s.bound {
		return nil, 0, hsm.ErrBusy
	}
	s.last++
	s.calls[s.last] = c
	return c, s.last, nil
}

// remove removes a call from the table. After true, only the caller has it.
func (s *session) remove(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, waits := s.calls[id]
	delete(s.calls, id)
	return waits
}

func (s *session) sign(ctx context.Context, k kind, ref hsm.Ref, input []byte) ([]byte, error) {
	left := timeLeft(ctx)
	c, id, err := s.enter()
	if err != nil {
		return nil, err
	}
	l := s.link
	l.mu.Lock()
	start := len(l.waiting)
	l.waiting = endFrame(appendSign(beginFrame(l.waiting, k, id), left, &ref, input), start)
	s.sent(l.flush())
	return s.wait(ctx, c, id)
}

// send sends a call and waits for the answer.
func (s *session) send(ctx context.Context, k kind, payload []byte) ([]byte, error) {
	c, id, err := s.enter()
	if err != nil {
		return nil, err
	}
	s.post(k, id, payload)
	return s.wait(ctx, c, id)
}

func (s *session) post(k kind, id uint64, payload []byte) {
	s.sent(s.link.send(k, id, payload))
}

// sent ends the session after a failed write. The reader then reports the error to all
// callers.
func (s *session) sent(err error) {
	if err != nil {
		_ = s.conn.Close() // it is broken
	}
}

// wait returns the answer to a call. Nobody else uses it afterwards.
func (s *session) wait(ctx context.Context, c *call, id uint64) ([]byte, error) {
	select {
	case <-c.done:
	case <-ctx.Done():
		if err := s.abandon(ctx, c, id); err != nil {
			return nil, err
		}
	}
	answer, err := c.answer, c.failed
	c.answer, c.failed = nil, nil
	calls.Put(c)
	return answer, err
}

// abandon cancels a call and waits briefly for the answer what became of it.
func (s *session) abandon(ctx context.Context, c *call, id uint64) error {
	var late byte
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		late = 1
	}
	s.post(kindCancel, id, []byte{late})
	select {
	case <-c.done:
		return nil
	case <-time.After(s.grace):
	}
	if !s.remove(id) {
		<-c.done // it was answered just before
		return nil
	}
	return fmt.Errorf("%w: abandoned inside the key store's process, the outcome is unknown: %w", hsm.ErrUnavailable, ctx.Err())
}

// run delivers answers until the process ends, and then fails all waiting calls. seen gets
// the frames that belong to no call.
func (s *session) run(seen func(frame)) {
	s.read(seen)
	s.process.kill() // it may only have closed the connection
	s.cause = s.process.wait()
	if why := s.hung.Load(); why != nil {
		s.cause = *why
	}
	_ = s.conn.Close() // the other end is gone
	s.end(fmt.Errorf("%w: %s", hsm.ErrUnavailable, s.cause))
	close(s.ended)
}

func (s *session) read(seen func(frame)) {
	r := newReader(s.conn)
	for {
		f, err := r.next()
		if err != nil {
			return
		}
		s.heard.Add(1)
		if f.call == openingCall {
			s.loginAt.Store(0) // the login attempt has ended
		}
		switch f.kind {
		case kindDone:
			s.answer(f.call, bytes.Clone(f.payload), nil)
		case kindFailed:
			s.answer(f.call, nil, parseFailure(f.payload))
		case kindLogin:
			s.loginAt.Store(time.Now().UnixNano())
		case kindHung:
			why := string(f.payload)
			s.hung.Store(&why)
		default:
			seen(f)
		}
	}
}

func (s *session) answer(id uint64, answer []byte, err error) {
	s.mu.Lock()
	c := s.calls[id]
	delete(s.calls, id)
	s.mu.Unlock()
	if c == nil {
		clear(answer) // nobody waits for this answer, and a signature that is not released must not be kept
		return
	}
	c.answer, c.failed = answer, err
	c.done <- struct{}{}
}

// end fails all running and later calls.
func (s *session) end(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = why
	for id, c := range s.calls {
		delete(s.calls, id)
		c.failed = why
		c.done <- struct{}{}
	}
}

// over reports whether there will be no further answers.
func (s *session) over() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone != nil
}

// ask makes a call whose request and result are JSON.
func (s *session) ask(ctx context.Context, k kind, r request) (out result, err error) {
	r.Left = timeLeft(ctx)
	b, err := json.Marshal(&r)
	if err != nil {
		return out, fmt.Errorf("ask the key store's process: %w", err)
	}
	answer, err := s.send(ctx, k, b)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(answer, &out); err != nil {
		return out, fmt.Errorf("%w: %w: %w", hsm.ErrUnavailable, errFrame, err)
	}
	return out, nil
}
