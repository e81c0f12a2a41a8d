package admission

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// QueueTimeout is how long a request waits for a slot. It is shorter than our clients' timeout,
	// so that they receive the refusal.
	QueueTimeout = 8 * time.Second

	blockingSlots = 32
	blockingLease = 50 * time.Millisecond

	// maxBody is the largest body that any anonymous route accepts.
	maxBody = wire.MaxSignBytes
	// Bodies up to smallBody cost no more memory than the rest of a request. Larger ones are counted.
	smallBody      = 7 << 10
	maxLargeBodies = 512
)

// A Class is a group of routes that share a queue. Load on one class does not delay the others.
type Class struct {
	Name string
	// Blocking marks handlers that call Raft, the HSM or another server. Their waits cannot be
	// observed, so they get more slots, and return them after blockingLease at the latest.
	//
	// Other handlers return their slot when they call Done on the request's context, as every
	// cancelable wait does.
	Blocking bool
}

// A Gate admits the anonymous requests of one listener. It is safe for concurrent use.
type Gate struct {
	refuse    func(http.ResponseWriter, Class)
	queues    sync.Map // Class to *queue
	downloads *queue
	stopping  context.Context

	// Long polls and downloads occupy their connections. Their limits leave connections for other
	// requests, and long polls leave some for downloads. Further requests on an occupied connection
	// are counted separately, or a few HTTP/2 clients could reach the limit for all.
	occupied, multiplexed  atomic.Int64
	maxPolls, maxDownloads int64

	largeBodies atomic.Int64
}

// NewGate returns a gate for a listener with the given connection limit. Long polls end with ctx.
// refuse writes the response to a request that was not admitted.
func NewGate(ctx context.Context, connections int, refuse func(http.ResponseWriter, Class)) *Gate {
	n := int64(connections)
	return &Gate{refuse: refuse, stopping: ctx, downloads: newQueue(processorSlots(), QueueTimeout), maxPolls: n * 3 / 4, maxDownloads: n - n/10}
}

func (g *Gate) queue(class Class) *queue {
	q, ok := g.queues.Load(class)
	if !ok {
		slots := processorSlots()
		if class.Blocking {
			slots += blockingSlots
		}
		q, _ = g.queues.LoadOrStore(class, newQueue(slots, QueueTimeout))
	}
	return q.(*queue)
}

// reserve increments count unless that exceeds limit.
func reserve(count *atomic.Int64, limit int64) bool {
	if count.Add(1) > limit {
		count.Add(-1)
		return false
	}
	return true
}

// occupy counts a long poll or download until leave is called. It returns nil if the limit is reached.
func (g *Gate) occupy(conn *Conn, limit int64) (leave func()) {
	count := &g.occupied
	if conn.occupants.Add(1) > 1 {
		count = &g.multiplexed
	}
	if !reserve(count, limit) {
		conn.occupants.Add(-1)
		return nil
	}
	return func() { count.Add(-1); conn.occupants.Add(-1) }
}

// Serve calls next once the body has arrived and a slot is free. The handler holds the slot until it
// starts its response or waits. conn is the request's connection, or nil if that is unknown.
func (g *Gate) Serve(w http.ResponseWriter, r *http.Request, conn *Conn, class Class, next http.Handler) {
	if conn == nil {
		conn = new(Conn)
	}
	out := &response{ResponseWriter: w, class: class, head: r.Method == http.MethodHead,
		ticket: ticket{Context: r.Context(), gate: g, conn: conn, queue: g.queue(class), blocking: class.Blocking}}
	t := &out.ticket
	r = r.WithContext(t)
	if r.ContentLength != 0 {
		b := &body{ReadCloser: r.Body, ticket: t}
		r.Body = b
		if r.ContentLength <= maxBody && b.receive(smallBody) {
			if !reserve(&g.largeBodies, maxLargeBodies) {
				g.refuse(w, class)
				return
			}
			defer g.largeBodies.Add(-1)
			b.receive(maxBody - smallBody)
		}
	}
	if t.acquire() != nil {
		requesttime.From(t).SetRoute("queue " + class.Name)
		g.refuse(w, class)
		return
	}
	defer out.finish()
	if class.Blocking {
		defer time.AfterFunc(blockingLease, t.release).Stop()
	}
	next.ServeHTTP(out, r)
}

// A ticket is the context of an admitted request.
type ticket struct {
	context.Context
	gate     *Gate
	conn     *Conn
	queue    *queue
	blocking bool
	held     atomic.Bool
}

type ticketKey struct{}

func (t *ticket) Value(key any) any {
	if key == (ticketKey{}) {
		return t
	}
	return t.Context.Value(key)
}

func (t *ticket) Done() <-chan struct{} {
	if !t.blocking {
		t.release()
	}
	return t.Context.Done()
}

func (t *ticket) acquire() error {
	err := t.queue.acquire(t.Context)
	t.held.Store(err == nil)
	return err
}

func (t *ticket) release() {
	if t.held.Swap(false) {
		t.queue.release()
	}
}

// Admitted reports whether ctx belongs to a request that has passed a Gate.
func Admitted(ctx context.Context) bool { return ctx.Value(ticketKey{}) != nil }

// Resume takes a slot again if the request has returned its own in order to wait.
func Resume(ctx context.Context) {
	if t, ok := ctx.Value(ticketKey{}).(*ticket); ok && !t.blocking && !t.held.Load() {
		defer requesttime.Begin(ctx, requesttime.Queue).End()
		t.queue.resume()
		t.held.Store(true)
	}
}

// LongPoll suspends a request without a slot until wake is closed, the timeout expires or the listener
// stops. The request then queues again, which can fail with ErrBusy. If the listener has no room for
// another long poll, or the request has not passed a Gate, LongPoll returns false at once.
func LongPoll(ctx context.Context, wake <-chan struct{}, timeout time.Duration) (waited bool, err error) {
	t, ok := ctx.Value(ticketKey{}).(*ticket)
	if !ok {
		return false, nil
	}
	leave := t.gate.occupy(t.conn, t.gate.maxPolls)
	if leave == nil {
		return false, nil
	}
	defer leave()
	t.release()
	span := requesttime.Begin(ctx, requesttime.Excluded)
	select {
	case <-wake:
	case <-time.After(timeout):
	case <-t.gate.stopping.Done():
	case <-ctx.Done():
	}
	span.End()
	return true, t.acquire()
}

// A body is a request body that was received before the request queued.
type body struct {
	io.ReadCloser // the part that was not received
	received      bytes.Buffer
	err           error // follows received; nil if the body exceeds maxBody
	ticket        *ticket
}

// receive reads just over n bytes, and reports whether more may follow. It leaves errors and limits to
// the handler, which reports them in its protocol's format.
func (b *body) receive(n int64) (more bool) {
	_, b.err = io.CopyN(&b.received, b.ReadCloser, n+1)
	return b.err == nil
}

func (b *body) Read(p []byte) (int, error) {
	switch {
	case b.received.Len() > 0:
		return b.received.Read(p)
	case b.err != nil:
		return 0, b.err
	}
	b.ticket.release()
	return b.ReadCloser.Read(p)
}
