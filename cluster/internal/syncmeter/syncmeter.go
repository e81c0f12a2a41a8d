// Package syncmeter decides from a volume's recent syncs whether it is slow.
package syncmeter

import (
	"slices"
	"sync"
	"time"
)

// Verdict classifies a volume. A larger one is worse.
type Verdict int

// Verdicts.
const (
	Fine    Verdict = iota
	Slow            // requests take noticeably longer
	Failing         // so slow that requests fail
)

// The typical sync times at which a verdict begins. It ends below two thirds of that time.
const (
	SlowAt = 250 * time.Millisecond
	// FailingAt is half of the default request_age, because a request waits for the sync in progress
	// and then for its own.
	FailingAt = time.Second
)

const (
	window    = 5                // syncs whose median is the typical time
	majority  = window/2 + 1     // so many slow syncs are needed for a verdict
	settle    = 2 * time.Second  // how long the typical time must contradict a verdict to change it
	hungAfter = 10 * time.Second // a sync in progress is no longer a mere stall
	staleAt   = time.Minute      // a verdict expires if not even a probe has completed

	probeSoon  = time.Second     // between syncs, while the verdict may be about to change
	probeLater = 5 * time.Second // between syncs, while they confirm that the volume is slow
)

// Reading is the state of a Meter.
type Reading struct {
	Typical time.Duration // 0 = nothing has been measured
	Verdict Verdict
	SlowFor time.Duration // since the verdict was last Fine
	Suspect bool          // the newest sync, which may be in progress, is slow
}

// Meter measures one volume. It is safe for concurrent use.
type Meter struct {
	now     func() time.Duration
	observe func(time.Duration)
	wake    chan struct{}

	mu        sync.Mutex      // protects the fields below, and is not held during a sync
	recent    []time.Duration // the newest is last
	endedAt   time.Duration   // of the newest in recent
	current   *operation      // nil = none is in progress
	recheck   bool
	verdict   Verdict
	slowSince time.Duration
	changing  bool // the typical time has contradicted the verdict since changeAt
	changeAt  time.Duration
}

type operation struct {
	began time.Duration
	syncs int
}

func (o *operation) perSync(now time.Duration) time.Duration {
	return max(now-o.began, time.Microsecond) / time.Duration(o.syncs)
}

// New returns a Meter that passes each sync's time to observe. The clock now should stand still while
// the process waits for a CPU.
func New(now func() time.Duration, observe func(time.Duration)) *Meter {
	return &Meter{now: now, observe: observe, wake: make(chan struct{}, 1)}
}

// Begin starts to measure an operation that consists of some syncs in sequence. Call end when it has
// succeeded or failed. Of overlapping operations only the first counts for the verdict, because one stall
// delays them all.
func (m *Meter) Begin(syncs int) (end func(succeeded bool)) {
	op := &operation{began: m.now(), syncs: syncs}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == nil {
		m.current = op
	}
	return func(succeeded bool) { m.end(op, succeeded) }
}

func (m *Meter) end(op *operation, succeeded bool) {
	now := m.now()
	took := op.perSync(now)
	if succeeded {
		m.observe(took)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current != op {
		return
	}
	m.current = nil
	if !succeeded {
		return
	}
	if len(m.recent) == window {
		m.recent = slices.Delete(m.recent, 0, 1)
	}
	m.recent = append(m.recent, took)
	m.endedAt, m.recheck = now, false
	if r := m.read(now); r.Suspect || r.Verdict != Fine {
		m.signal()
	}
}

// Read returns the current state.
func (m *Meter) Read() Reading {
	now := m.now()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.read(now)
}

func (m *Meter) read(now time.Duration) Reading {
	if m.verdict != Fine && m.current == nil && now-m.endedAt > staleAt {
		m.recent, m.verdict, m.changing = nil, Fine, false
	}
	typical, enough := median(m.recent)
	newest := m.newest()
	var running time.Duration
	if m.current != nil {
		running = m.current.perSync(now)
	}
	if running >= SlowAt { // it will take at least so long
		with, enoughWith := median(append(slices.Clone(m.recent[max(0, len(m.recent)-window+1):]), running))
		if with >= typical {
			typical, enough = with, enoughWith
		}
		newest = max(newest, running)
	}
	level := Fine
	if enough {
		level = m.level(typical)
	}
	m.approach(level, now)

	r := Reading{Typical: typical, Verdict: m.verdict, Suspect: newest >= SlowAt}
	if m.verdict != Fine {
		r.SlowFor = now - m.slowSince
	}
	if running >= hungAfter {
		r.Typical, r.Verdict, r.SlowFor = running, Failing, max(r.SlowFor, running-hungAfter)
	}
	return r
}

func (m *Meter) newest() time.Duration {
	if len(m.recent) == 0 {
		return 0
	}
	return m.recent[len(m.recent)-1]
}

// median returns the time that a majority of a full window has reached. If there are too few syncs for
// that, it returns the shortest.
func median(syncs []time.Duration) (typical time.Duration, enough bool) {
	if len(syncs) == 0 {
		return 0, false
	}
	var buffer [window]time.Duration
	sorted := append(buffer[:0], syncs...)
	slices.Sort(sorted)
	return sorted[max(0, len(sorted)-majority)], len(sorted) >= majority
}

// level returns the verdict that a sync time suggests, given the current one.
func (m *Meter) level(took time.Duration) Verdict {
	switch {
	case took >= FailingAt, m.verdict == Failing && took >= FailingAt*2/3:
		return Failing
	case took >= SlowAt, m.verdict != Fine && took >= SlowAt*2/3:
		return Slow
	}
	return Fine
}

// approach changes the verdict to level once it has been contradicted for long enough.
func (m *Meter) approach(level Verdict, now time.Duration) {
	switch {
	case level == m.verdict:
		m.changing = false
	case !m.changing:
		m.changing, m.changeAt = true, now
	case now-m.changeAt >= settle:
		if m.verdict == Fine {
			m.slowSince = now
		}
		m.verdict, m.changing = level, false
	}
}

// Recheck requests a probe, unless a recent sync makes it unnecessary.
func (m *Meter) Recheck() {
	now := m.now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if now-m.endedAt >= probeLater {
		m.recheck = true
		m.signal()
	}
}

func (m *Meter) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// untilProbe returns the time until the next probe. A volume that is known to be fine needs none.
func (m *Meter) untilProbe() (wait time.Duration, needed bool) {
	now := m.now()
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.read(now)
	gap := probeLater
	switch {
	case m.current != nil && (r.Suspect || r.Verdict != Fine):
		return probeSoon, true
	case len(m.recent) == 0, m.recheck:
		return 0, true
	case m.changing, m.level(m.newest()) != m.verdict:
		gap = probeSoon
	case m.verdict == Fine:
		return 0, false
	}
	return max(0, m.endedAt+gap-now), true
}
