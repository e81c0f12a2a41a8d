// Package requesttime records where a request spends its time. A listener puts a Timer into the
// request's context, and code that may block marks its step:
//
//	defer requesttime.Begin(ctx, requesttime.Commit).End()
//
// Steps may nest or overlap. Each moment counts for one step, so the steps never add up to more
// than the total. Work without a Timer, such as a background task, records nothing.
//
// The package is internal to the server. It is here because all of the server's folders import it.
package requesttime

import (
	"context"
	"sync"
	"time"
)

// A Step is something that a request waits for. Of the steps in progress, the one that is listed
// first gets the time.
type Step uint8

const (
	// Excluded is time that is not latency, and is left out of the total: a wait that the caller
	// requested, or a wait for the caller.
	Excluded Step = iota

	KeyStore  // a call to the key store
	Journal   // a write to the audit journal
	ReadPoint // a wait until this node's state is recent enough
	Commit    // a write to the Raft log, including the round trip to the leader
	OtherNode // a request to another node
	Queue     // a wait for a turn
	Other     // no step is in progress

	steps
)

// Times has the time that was spent in each Step.
type Times [steps]time.Duration

// Total returns the sum of all steps except Excluded.
func (t Times) Total() (total time.Duration) {
	for _, d := range t[Excluded+1:] {
		total += d
	}
	return total
}

// A Timer is the context of a timed request. It is safe for concurrent use. Except for Start and the
// methods of the context, all methods may be called on a nil Timer, and then do nothing.
type Timer struct {
	context.Context
	began time.Time

	mu      sync.Mutex    // guards the fields below against the request's other goroutines
	counted time.Duration // the time after began that is already in spent
	active  [steps]int32  // spans in progress
	spent   Times
	stopped bool
	labels  Labels
}

// Labels identify a request in the log.
type Labels struct {
	ID            string // a UUID, or "" if the request has none yet
	Route         string
	Authenticated bool
}

type timerKey struct{}

// Start begins the measurement. Afterwards, use t in place of parent.
func (t *Timer) Start(parent context.Context) {
	t.Context, t.began = parent, time.Now()
}

// Value implements context.Context.
func (t *Timer) Value(key any) any {
	if key == (timerKey{}) {
		return t
	}
	return t.Context.Value(key)
}

// From returns the Timer of ctx, or nil.
func From(ctx context.Context) *Timer {
	t, _ := ctx.Value(timerKey{}).(*Timer)
	return t
}

// A Span is a step in progress.
type Span struct {
	timer *Timer
	step  Step
}

// Begin starts a step of the request that ctx belongs to. The caller must call End once.
func Begin(ctx context.Context, step Step) Span {
	t := From(ctx)
	t.count(step, 1)
	return Span{t, step}
}

// End ends the step.
func (s Span) End() { s.timer.count(s.step, -1) }

func (t *Timer) count(step Step, spans int32) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance()
	t.active[step] += spans
}

// advance adds the time since its last call to the current step. The caller holds t.mu.
func (t *Timer) advance() {
	if t.stopped {
		return
	}
	step := Excluded
	for step < Other && t.active[step] == 0 {
		step++
	}
	now := time.Since(t.began)
	t.spent[step] += now - t.counted
	t.counted = now
}

// Times returns the time spent so far.
func (t *Timer) Times() Times {
	if t == nil {
		return Times{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance()
	return t.spent
}

// Stop ends the measurement, unless it has ended, and returns the result.
func (t *Timer) Stop() Times {
	if t == nil {
		return Times{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance()
	t.stopped = true
	return t.spent
}

// ExcludeRemoteWait moves up to d from OtherNode to Excluded, because the other node spent that
// time in a wait that the caller requested.
func (t *Timer) ExcludeRemoteWait(d time.Duration) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance()
	d = min(max(d, 0), t.spent[OtherNode])
	t.spent[OtherNode] -= d
	t.spent[Excluded] += d
}

// Labels returns the request's labels.
func (t *Timer) Labels() (labels Labels) {
	t.withLabels(func(l *Labels) { labels = *l })
	return labels
}

// SetID sets the ID that the request has in audit records. It ignores "". The caller must have
// validated the ID, because it is logged.
func (t *Timer) SetID(id string) {
	if id != "" {
		t.withLabels(func(l *Labels) { l.ID = id })
	}
}

// SetRoute sets the request's route, which must contain no text from the caller. The first route
// stays, so a request that is translated into an API call keeps the route that its client used.
func (t *Timer) SetRoute(route string) {
	t.withLabels(func(l *Labels) {
		if l.Route == "" {
			l.Route = route
		}
	})
}

// SetAuthenticated records that the caller has a valid credential.
func (t *Timer) SetAuthenticated() {
	t.withLabels(func(l *Labels) { l.Authenticated = true })
}

func (t *Timer) withLabels(f func(*Labels)) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f(&t.labels)
}
