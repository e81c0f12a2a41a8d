// Package signqueue decides which signing request uses a node's key store next, and rejects those
// that would finish too late.
//
// A request is admitted before anything is recorded about it, so rejecting it is cheap. It then
// waits for one of a few slots in the key store. The node's own work goes first, and principals take
// turns. The queue learns the number of slots and the device's rate from the calls that it sees.
//
// The same calls show whether the device itself is slow, as opposed to overloaded; see Speed.
//
// The queue authorizes nothing. However long a request waits, the release check follows.
//
// Concurrency: a Queue and its Tickets may be used from any goroutine. One mutex guards them, and
// is not held during a call.
package signqueue

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/requesttime"
)

// ErrNotSent is part of every error of a Queue: the request did not reach the key store.
var ErrNotSent = errors.New("not sent to the key store")

// maxWait limits the expected wait of an admitted request, unless a signature takes about as long.
// Clients discard a signature after two seconds by default, whatever the cluster allows.
const maxWait = time.Second

// Request describes work for the key store.
type Request struct {
	Principal  string
	Urgent     bool // the node's own work, which is always admitted and goes first
	Kind       Kind
	Signatures int
	Timeout    time.Duration // from now until the signatures must have been released
	MaxAge     time.Duration // the age limit of all requests; 0 = do not measure this one
}

// Queue is the queue in front of one key store.
type Queue struct {
	// These are optional, and must be set before the first request. They are called with the mutex held.
	Observe    func(time.Duration)        // receives the time of each signature
	Generating func(since time.Time) bool // whether key generation may have delayed a call

	anyLate  atomic.Bool   // speed.late is not empty
	suspect  chan struct{} // capacity 1; starts a probe
	capacity int           // of calls that wait or run; 0 = only timeouts limit them

	mu      sync.Mutex
	device  device
	flows   map[string]*flow // by principal, while it has tickets
	urgent  flow
	turns   list.List // of *flow, those with waiters, except for urgent
	pending int       // signatures that were admitted and have not ended
	waiting int       // calls
	stats   Stats
	backlog streak
	speed   speedometer
}

// flow contains the requests of one principal.
type flow struct {
	tickets int
	pending int           // its part of Queue.pending
	waiters list.List     // of *waiter
	turn    *list.Element // in Queue.turns, or nil
}

// waiter is a call without a slot.
type waiter struct {
	element *list.Element // in flow.waiters; nil once it has a slot
	slot    chan slot     // capacity 1
}

// New returns a queue for a key store. It uses the driver, concurrency and queue size of c, as the
// operator set them.
func New(c hsm.Config) *Queue {
	q := &Queue{flows: map[string]*flow{}, suspect: make(chan struct{}, 1)}
	limits := c.WithDefaults()
	most := max(limits.Concurrency, limits.MaxConcurrency, maxSlots)
	if c.QueueMax != 0 {
		q.capacity = limits.Concurrency + limits.QueueMax
		most = min(most, q.capacity)
	}
	q.device = newDevice(max(c.Concurrency, 1), most)
	return q
}

// Ticket is an admitted request. The caller must close it.
type Ticket struct {
	queue     *Queue
	flow      *flow
	principal string
	kind      Kind
	finishBy  time.Time // leaves time to record and send the signatures
	maxAge    time.Duration
	pending   int
	began     bool // one of its calls has had a slot
}

// Admit returns a ticket, or an *hsm.Busy if the request would wait too long. An idle key store takes
// any request, so that an outdated estimate gets corrected.
func (q *Queue) Admit(r Request) (*Ticket, error) {
	now := time.Now()
	t := &Ticket{queue: q, principal: r.Principal, kind: r.Kind, maxAge: r.MaxAge, finishBy: now.Add(r.Timeout - r.Timeout/10), pending: r.Signatures}
	q.mu.Lock()
	defer q.mu.Unlock()
	t.flow = &q.urgent
	if !r.Urgent {
		if t.flow = q.flows[r.Principal]; t.flow == nil {
			t.flow = new(flow)
		}
		e := q.device.estimate(now, r.Kind)
		allowed := min(r.Timeout/2, max(maxWait, 2*e.latency), t.finishBy.Sub(now)-e.latency)
		// The second test is implied by the last, but does not look at every flow.
		if q.pending > 0 && e.timeFor(q.pending) > allowed && e.timeFor(q.ahead(t.flow)) > allowed {
			return nil, t.reject(now)
		}
		q.flows[r.Principal] = t.flow
	}
	t.flow.tickets++
	t.addPending(r.Signatures)
	return t, nil
}

// ahead returns how many signatures come before a new one of f, if all flows take turns.
func (q *Queue) ahead(f *flow) int {
	n := q.urgent.pending + f.pending
	for _, other := range q.flows {
		if other != f {
			n += min(other.pending, f.pending+1)
		}
	}
	return n
}

func (t *Ticket) reject(now time.Time) error {
	q := t.queue
	q.stats.Rejected++
	e := q.device.estimate(now, t.kind)
	if q.waiting > 0 || e.timeFor(q.pending-q.device.running) >= longWait { // and not merely a caller in a hurry
		q.backlog.extend(now)
	}
	return fmt.Errorf("%w: %w", &hsm.Busy{After: e.timeFor(q.ahead(t.flow))}, ErrNotSent)
}

func (t *Ticket) addPending(n int) {
	t.flow.pending += n
	t.queue.pending += n
}

// Close ends the request. Its calls must have returned.
func (t *Ticket) Close() {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	t.addPending(-t.pending)
	if t.flow.tickets--; t.flow.tickets == 0 && t.flow != &q.urgent {
		delete(q.flows, t.principal)
	}
}

// Shape returns the number of slots, and whether the device is so fast that a call may contain
// several signatures. On a slow device, such a call would hold its slot for too long.
func (t *Ticket) Shape() (slots int, fast bool) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	m, known := q.device.kinds[t.kind]
	return q.device.slots, known && m.latency < fastLatency
}

// Do waits for a slot and runs call, which creates some of the ticket's signatures. It returns the
// error of call, or one that contains ErrNotSent and hsm.ErrBusy.
func (t *Ticket) Do(ctx context.Context, signatures int, call func() error) (err error) {
	q := t.queue
	s, err := t.acquire(ctx)
	defer func() {
		now := time.Now()
		q.mu.Lock()
		defer q.mu.Unlock()
		t.pending -= signatures
		t.addPending(-signatures)
		if s.running > 0 {
			q.stats.Busy += q.device.leave(now, s, t.kind, signatures, err == nil)
			t.measure(now, s, signatures, err)
			q.dispatch(now)
		}
	}()
	if err != nil {
		return err
	}
	return call()
}

// acquire returns a slot, unless the call could no longer finish in time.
func (t *Ticket) acquire(ctx context.Context) (slot, error) {
	q, now := t.queue, time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	left := t.finishBy.Sub(now)
	if t.flow != &q.urgent { // urgent work is tried even if the estimate says that it will be late
		left -= q.device.callTime(q.device.estimate(now, t.kind))
	}
	free := q.device.running < q.device.slots
	switch {
	case free && left > 0, q.device.running == 0 && !t.began:
		t.began = true
		q.stats.Calls++
		return q.device.enter(now), nil
	case left <= 0, t.overCapacity():
		return slot{}, t.reject(now)
	}

	w := q.push(t.flow)
	q.mu.Unlock()
	span := requesttime.Begin(ctx, requesttime.Queue)
	s := w.await(ctx, left)
	span.End()
	q.mu.Lock()
	end := time.Now()
	if w.element != nil {
		q.remove(t.flow, w)
		if err := ctx.Err(); err != nil {
			return slot{}, fmt.Errorf("%w: %w: %w", hsm.ErrBusy, ErrNotSent, err)
		}
		return slot{}, t.reject(end)
	}
	if s.running == 0 { // the slot came as the wait ended
		s = <-w.slot
	}
	t.began = true
	q.stats.Calls++
	q.stats.Waited += end.Sub(now)
	if end.Sub(now) >= longWait {
		q.backlog.extend(end)
	}
	return s, nil
}

// overCapacity applies queue_max. A principal's only request may always wait, or another principal
// could keep the queue full.
func (t *Ticket) overCapacity() bool {
	q := t.queue
	return q.capacity > 0 && q.device.running+q.waiting >= q.capacity && t.flow != &q.urgent && t.flow.pending > 1
}

// await returns the waiter's slot, or none after the timeout or the end of ctx.
func (w *waiter) await(ctx context.Context, timeout time.Duration) slot {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case s := <-w.slot:
		return s
	case <-timer.C:
	case <-ctx.Done():
	}
	return slot{}
}

func (q *Queue) push(f *flow) *waiter {
	w := &waiter{slot: make(chan slot, 1)}
	w.element = f.waiters.PushBack(w)
	if f.turn == nil && f != &q.urgent {
		f.turn = q.turns.PushBack(f)
	}
	q.waiting++
	return w
}

func (q *Queue) remove(f *flow, w *waiter) {
	f.waiters.Remove(w.element)
	w.element = nil
	if f.turn != nil && f.waiters.Len() == 0 {
		q.turns.Remove(f.turn)
		f.turn = nil
	}
	q.waiting--
}

// dispatch hands out the free slots, so that no slot is free while a call waits.
func (q *Queue) dispatch(now time.Time) {
	for q.waiting > 0 && q.device.running < q.device.slots {
		f := &q.urgent
		if f.waiters.Len() == 0 {
			f = q.turns.Front().Value.(*flow)
			q.turns.MoveToBack(f.turn)
		}
		w := f.waiters.Front().Value.(*waiter)
		q.remove(f, w)
		w.slot <- q.device.enter(now)
	}
}
