// Package admission bounds the work that callers without a credential cause.
//
// Go schedules all runnable goroutines alike, so a thousand busy requests would leave Raft a
// thousandth of the processors. Here such work runs only while it holds one of a few slots. No slot
// is held while the node waits for the caller, so a slow or silent client cannot occupy one.
//
// Requests, TLS handshakes and large responses have separate queues. Nothing waits for a slot while
// it holds another, unless that one is leased for a fixed time.
package admission

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/cpu"
	"github.com/chancery-project/chancery/fsm/requesttime"
)

// ErrBusy means that no slot became free in time.
var ErrBusy = errors.New("too many requests are queued")

// maxQueued bounds the memory of one queue, because an HTTP/2 connection carries many requests.
const maxQueued = 20_000

// maxResuming is how much started work may be waiting for a slot when new work is admitted. A download
// over TLS takes hundreds of steps, and would slow down with every one that joins it.
const maxResuming = 32

// processorSlots is the size of a queue for work that only computes. A single slot would stall the
// queue whenever the operating system preempts its holder.
func processorSlots() int { return max(2, cpu.Half()) }

// A queue grants slots in the order of arrival. Work that has started takes precedence, so that
// under overload some of it finishes instead of all of it timing out.
type queue struct {
	slots    chan struct{}
	head     chan struct{} // held by the one new arrival that competes for a slot
	queued   atomic.Int64
	resuming atomic.Int64
	timeout  time.Duration
}

func newQueue(slots int, timeout time.Duration) *queue {
	return &queue{slots: make(chan struct{}, slots), head: make(chan struct{}, 1), timeout: timeout}
}

// acquire waits for a slot for new work. It returns ErrBusy after the timeout or when ctx ends.
func (q *queue) acquire(ctx context.Context) error {
	if q.queued.Load() == 0 {
		select {
		case q.slots <- struct{}{}:
			return nil
		default:
		}
	}
	defer requesttime.Begin(ctx, requesttime.Queue).End()
	defer q.queued.Add(-1)
	if q.queued.Add(1) > maxQueued {
		return ErrBusy
	}
	timer := time.NewTimer(q.timeout)
	defer timer.Stop()
	enter := func(c chan struct{}) error {
		select {
		case c <- struct{}{}:
			return nil
		case <-timer.C:
		case <-ctx.Done():
		}
		return ErrBusy
	}
	if err := enter(q.head); err != nil {
		return err
	}
	defer func() { <-q.head }()
	for {
		if err := enter(q.slots); err != nil || q.resuming.Load() <= maxResuming {
			return err
		}
		q.release()
	}
}

// resume waits for a slot for the next step of work that acquire has admitted.
func (q *queue) resume() {
	q.resuming.Add(1)
	q.slots <- struct{}{}
	q.resuming.Add(-1)
}

func (q *queue) release() { <-q.slots }
