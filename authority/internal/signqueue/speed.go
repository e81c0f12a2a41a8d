package signqueue

import (
	"errors"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
)

const (
	slowSignature = 500 * time.Millisecond // or half of the age limit, if that is less

	// A verdict needs verdictCalls calls, one after the other. A stall or a paused process delays
	// the calls that overlap it, and those count as one.
	verdictCalls = 3
	// verdictProbes of them must be probes before the key store counts as failing.
	verdictProbes = 2
	// Without probes, calls must instead have been late for unprobedSpan, which outlasts a stall.
	unprobedSpan = 10 * time.Second

	speedTTL    = time.Minute // after the last call
	recentCalls = 5

	largestQuickSPKI = 294 // RSA-2048
)

// Speed describes how long a key store takes for a signature. The zero value means that it has not
// signed recently.
type Speed struct {
	Signature time.Duration // median of the last calls; a call that was abandoned counts until then
	Slow      bool
	Failing   bool // signatures exceed the age limit of requests; Slow is set too
}

// quick reports whether any working device signs this kind quickly. Others can show that a device
// is fast, but not that it is slow.
func (k Kind) quick() bool { return k.SizeClass == 0 && k.SPKISize <= largestQuickSPKI }

// sample is one call to the key store.
type sample struct {
	began, ended time.Time
	took         time.Duration // per signature, without the wait behind other calls in the device
	failed       bool
	quick        bool
	probe        bool
	maxAge       time.Duration
}

func (s *sample) slow() bool { return s.took >= min(slowSignature, s.maxAge/2) }

// late reports whether a request cannot succeed with such a call. A request spends part of its time
// elsewhere, so its call is abandoned before the limit, and a probe must leave some room.
func (s *sample) late() bool {
	switch {
	case s.probe:
		return s.took >= s.maxAge*9/10
	case s.failed:
		return s.took >= s.maxAge*3/4
	}
	return s.took >= s.maxAge
}

// series counts calls that did not overlap, with no gap of speedTTL between them.
type series struct {
	calls       int
	first, last time.Time // when they ended
}

func (r *series) add(s *sample) {
	switch {
	case r.count(s.began) == 0:
		*r = series{calls: 1, first: s.ended, last: s.ended}
	case !s.began.Before(r.last):
		r.calls++
		r.last = s.ended
	}
}

func (r *series) count(now time.Time) int {
	if now.Sub(r.last) >= speedTTL {
		return 0
	}
	return r.calls
}

// speedometer derives a Speed from calls. One call of any kind that is in time ends a verdict.
type speedometer struct {
	recent   [recentCalls]time.Duration
	measured int       // calls since the last gap of speedTTL
	at       time.Time // of the last one
	inTimeAt time.Time // of the last one that was not late

	slow       series // successful calls of quick kinds
	late       series // calls of any kind, and probes
	lateQuick  series
	lateProbes series
	noProbe    bool // the last probe failed, or the key store has none
}

// add records a call, and reports whether a probe should follow.
func (m *speedometer) add(s *sample) (suspect bool) {
	if s.failed && !s.slow() {
		return false // an error says nothing about speed
	}
	if (s.failed || s.late()) && m.inTimeAt.After(s.began) {
		return false // the device has signed in time meanwhile, so the cause is this key or this call
	}
	if s.ended.Sub(m.at) >= speedTTL {
		m.measured = 0
	}
	m.recent[m.measured%recentCalls] = s.took
	m.measured++
	m.at = s.ended

	switch {
	case s.late():
		m.late.add(s)
		if s.probe {
			m.lateProbes.add(s)
		} else if s.quick {
			m.lateQuick.add(s)
		}
		return true
	case s.failed:
		return true // it had too little time to show whether it would have been late
	case !s.slow():
		m.slow = series{}
	case s.quick:
		m.slow.add(s)
	}
	m.inTimeAt = s.ended
	m.late, m.lateQuick, m.lateProbes = series{}, series{}, series{}
	return false
}

func (m *speedometer) speed(now time.Time) Speed {
	if now.Sub(m.at) >= speedTTL {
		return Speed{}
	}
	recent := m.recent
	times := recent[:min(m.measured, recentCalls)]
	slices.Sort(times)
	failing := m.failing(now)
	return Speed{Signature: times[len(times)/2], Slow: failing || m.slow.count(now) >= verdictCalls, Failing: failing}
}

func (m *speedometer) failing(now time.Time) bool {
	if m.late.count(now) >= verdictCalls && m.lateProbes.count(now) >= verdictProbes {
		return true
	}
	return m.noProbe && m.lateQuick.count(now) >= verdictCalls && m.lateQuick.last.Sub(m.lateQuick.first) >= unprobedSpan
}

// Speed returns how fast the key store is at present.
func (q *Queue) Speed() Speed {
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.speed.speed(now)
}

// Failing is Speed().Failing. It takes no lock unless a call has been late, because every request asks.
func (q *Queue) Failing() bool { return q.anyLate.Load() && q.Speed().Failing }

// measure records a call of t that has left the device. The caller holds the mutex.
func (t *Ticket) measure(now time.Time, s slot, signatures int, err error) {
	if t.maxAge == 0 || errors.Is(err, hsm.ErrBusy) { // such a call never reached the device
		return
	}
	q := t.queue
	call := sample{began: s.at, ended: now, took: now.Sub(s.at), failed: err != nil, quick: t.kind.quick() && signatures == 1, maxAge: t.maxAge}
	if !call.failed && !call.late() {
		// Concurrent calls may have waited for each other inside the device. Each needed at least its
		// share of the time, and as long as such a call takes alone.
		n := time.Duration(signatures)
		call.took = max((q.device.shared-s.shared)/n, min(call.took/n, q.device.kinds[t.kind].latency))
	}
	q.record(&call)
}

// record passes a call to the speedometer. The caller holds the mutex.
func (q *Queue) record(s *sample) {
	if s.slow() && q.Generating != nil && q.Generating(s.began) {
		return
	}
	if q.Observe != nil && (!s.failed || s.slow()) {
		q.Observe(s.took)
	}
	suspect := q.speed.add(s)
	if anyLate := q.speed.late.calls > 0; anyLate != q.anyLate.Load() {
		q.anyLate.Store(anyLate)
	}
	if suspect {
		select {
		case q.suspect <- struct{}{}:
		default: // a probe is due already
		}
	}
}
