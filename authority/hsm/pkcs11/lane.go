//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// lane is a queue with a limit, and the workers that process it.
type lane struct {
	queue   chan *call
	pending atomic.Int64 // calls that are queued or in the device, including abandoned ones
	bound   int64
	inside  atomic.Int64 // calls in the device

	workers  []*worker    // including those that grow may start
	initial  int64        // workers that always run
	started  atomic.Int64 // workers that have been started
	limit    atomic.Int64 // workers that may run
	signedAt atomic.Int64 // stamp of the last signature
	slow     atomic.Int64 // consecutive signatures that took slowSignature or longer
}

// worker makes device calls, one at a time.
type worker struct {
	store   *Store
	lane    *lane
	index   int64                // in lane.workers
	added   bool                 // by grow
	writes  bool                 // its session can change the token
	sinceAt atomic.Int64         // stamp when the current call began, 0 = none
	session pkcs11.SessionHandle // 0 = none; used by a holder of the lock, like epoch
	epoch   uint64               // in which the session was opened
	undo    func() error         // removes the last key pair that the worker made
	keys    map[keyName]*key     // keys with handles of this session, for tokens whose handles belong to a session

	// generation changes when a key's handle may have become invalid: with the session, or when a key is removed.
	generation uint64
}

// call is one request to the device. It has its own buffers, because an abandoned call
// continues after its caller has left.
type call struct {
	ctx       context.Context
	state     atomic.Int32
	exclusive bool                // no other call may be in the device
	generates bool                // makes keys at the same time as other calls
	once      bool                // not repeated after a recovery
	run       func(*worker) error // nil = make a signature
	name      keyName             // of the signing key
	alg       lifecycle.Algorithm // of the signing key
	spki      []byte              // expected public key
	input     []byte              // to sign
	signature []byte
	failure   error
	done      chan struct{} // capacity 1
}

// States of a call. Only queued can change, and only once.
const (
	queued    int32 = iota
	started         // it is or was in the device
	abandoned       // its caller left while it was queued, so nothing was done
)

func newLane(s *Store, workers, maxWorkers, bound int, writes bool) *lane {
	l := &lane{queue: make(chan *call, bound), bound: int64(bound), initial: int64(workers)}
	l.started.Store(l.initial)
	l.limit.Store(int64(max(workers, maxWorkers)))
	for i := range l.limit.Load() {
		l.workers = append(l.workers, &worker{store: s, lane: l, index: i, added: i >= l.initial, writes: writes})
	}
	for _, w := range l.running() {
		s.finished.Go(w.work)
	}
	return l
}

// calls reuses finished calls. Abandoned ones are left to the garbage collector.
var calls = sync.Pool{New: func() any { return &call{done: make(chan struct{}, 1)} }}

// submit queues a call and waits until it ends or the caller's context does. If left is true,
// the worker still uses c; otherwise the caller may reuse it.
func (l *lane) submit(s *Store, c *call) (left bool, err error) {
	if l.pending.Add(1) > l.bound {
		l.pending.Add(-1)
		return false, hsm.ErrBusy
	}
	l.queue <- c // never blocks, because its capacity is the limit
	stop := s.stop
	for {
		select {
		case <-c.done:
			return false, c.failure
		case <-c.ctx.Done():
			if c.state.CompareAndSwap(queued, abandoned) {
				c.input = nil // no worker will read it, and a stalled queue must not retain long messages
				return true, fmt.Errorf("%w: deadline passed in the queue: %w", hsm.ErrBusy, c.ctx.Err())
			}
			return true, fmt.Errorf("%w: abandoned inside the device, the outcome is unknown: %w", hsm.ErrUnavailable, c.ctx.Err())
		case <-stop:
			if c.state.CompareAndSwap(queued, abandoned) {
				return true, hsm.ErrClosed
			}
			stop = nil // it is in the device: wait for its end
		}
	}
}

func (w *worker) work() {
	for w.index < w.lane.limit.Load() {
		c, ok := w.next()
		if !ok {
			return
		}
		c.failure = w.serve(c)
		w.lane.pending.Add(-1) // before done, so that the caller can send the next call at once
		c.done <- struct{}{}
	}
	w.retire()
}

// next waits for a call. Before it sleeps, it lets the caller that it has just answered run.
// Under load, that caller's next request then needs no wake-up, which saves a system call for
// each signature.
func (w *worker) next() (*call, bool) {
	select {
	case c := <-w.lane.queue:
		return c, true
	default:
		runtime.Gosched()
	}
	select {
	case c := <-w.lane.queue:
		return c, true
	case <-w.store.stop:
		return nil, false
	}
}

// serve makes one call, and repeats it after a recovery if that is safe.
func (w *worker) serve(c *call) error {
	for repeated := false; ; repeated = true {
		if err := w.store.module.enter(c.ctx, c.exclusive); err != nil {
			return fmt.Errorf("%w: device calls did not end in time: %w", hsm.ErrBusy, err)
		}
		if !repeated && !c.state.CompareAndSwap(queued, started) {
			w.store.module.leave(c.exclusive)
			return hsm.ErrBusy // nobody waits for it
		}
		if c.generates {
			w.store.module.generating.Add(1)
		}
		epoch, err := w.inside(c)
		w.store.module.leave(c.exclusive)
		if broken(err) && (!c.generates || w.store.signers.inside.Load() > 0) {
			w.store.suspect()
		}
		if c.generates {
			w.store.module.generating.Add(-1)
		}
		if !broken(err) {
			return err
		}
		if recoverErr := w.store.module.recover(c.ctx, w.store, epoch); recoverErr != nil {
			if errors.Is(recoverErr, hsm.ErrLocked) || errors.Is(recoverErr, hsm.ErrClosed) {
				return recoverErr
			}
			return fmt.Errorf("%w; %w", err, recoverErr)
		}
		if c.once || repeated {
			return err
		}
	}
}

// inside runs the call while holding the lock, and returns the epoch in which it ran.
func (w *worker) inside(c *call) (epoch uint64, err error) {
	w.sinceAt.Store(stamp())
	defer w.sinceAt.Store(0)
	conn := w.store.conn
	if conn == nil {
		return 0, &deviceError{doing: "use token " + w.store.tokenName(), err: errors.New("it is not connected")}
	}
	if c.run == nil {
		w.lane.inside.Add(1)
		c.signature, err = w.sign(conn, c)
		w.lane.inside.Add(-1)
		if err == nil {
			w.lane.grow(time.Duration(stamp() - w.sinceAt.Load()))
		}
	} else {
		err = c.run(w)
	}
	if broken(err) {
		w.dropSession()
	}
	return conn.epoch, err
}

// do runs a read-only call in the admin lane.
func (s *Store) do(ctx context.Context, run func(*worker) error) error {
	return s.manage(&call{ctx: ctx, run: run})
}

// add runs a call in the admin lane that generates, at the same time as others if the module
// supports that. It is not repeated.
func (s *Store) add(ctx context.Context, run func(*worker) error) error {
	alone := s.module.oneByOne.Load()
	return s.manage(&call{ctx: ctx, run: run, once: true, exclusive: alone, generates: !alone})
}

// destroyAlone runs a call in the admin lane that destroys. No other call runs at the same
// time, because a token may reuse the handle that a signer is about to use. It is not
// repeated.
func (s *Store) destroyAlone(ctx context.Context, run func(*worker) error) error {
	return s.manage(&call{ctx: ctx, once: true, exclusive: true, run: func(w *worker) error {
		defer w.renumberHandles()
		return run(w)
	}})
}

func (s *Store) manage(c *call) error {
	if err := s.ready(c.ctx); err != nil {
		return err
	}
	c.done = make(chan struct{}, 1)
	_, err := s.admin.submit(s, c)
	return err
}

// suspect is called after an error. If a key was being made at the same time, the module may
// not support that, so it is not done again.
func (s *Store) suspect() {
	if s.module.generating.Load() > 0 && !s.module.oneByOne.Swap(true) {
		s.log.Warn("a call failed while a key was made; from now on they wait for each other", "node", s.cfg.NodeName, "module", s.module.path)
	}
}
