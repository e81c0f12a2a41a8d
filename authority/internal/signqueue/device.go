package signqueue

import (
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Kind groups the keys whose signatures take about equally long.
type Kind struct {
	Alg      lifecycle.Algorithm
	SPKISize int
	// SizeClass grows with the logarithm of the input's size, and is 0 for digests and small messages.
	// A large message takes a hundred times as long, and must not set the estimate for small ones.
	SizeClass int
}

const (
	initialSlots = 4
	maxSlots     = 64 // every driver accepts as many calls by default

	// slack is the delay that a busy machine may add to a call. The slots always hold at least this
	// much work, so that a fast device does not wait for the next call.
	slack = 8 * time.Millisecond

	// maxQueued is how long a call may wait inside a very slow device, where urgent work would
	// otherwise miss its deadline.
	maxQueued = 200 * time.Millisecond

	maxJitter = 4 // ratio of the mean latency to the shortest; beyond it, the mean is outdated

	probeEvery = 40 // calls, after the slots shrank

	// shrinkAfter is how long every call must have been slow before the slots shrink. A queue inside
	// the device delays all calls, whereas a busy machine delays some.
	shrinkAfter = time.Second

	estimateTTL = 10 * time.Second
	fastLatency = time.Millisecond
)

// device estimates how many concurrent calls a key store can use, and how fast it is.
//
// Calls beyond its useful concurrency wait inside the key store, where nothing can overtake them,
// and so take longer. As in TCP Vegas, the number of slots grows while calls take little longer
// than they do alone, and shrinks when they take much longer. Single calls can be lucky, so the
// highest rate also limits it, as in BBR.
type device struct {
	minSlots, maxSlots int

	slots    int
	running  int
	promptAt time.Time // when a call was last not slow, or the slots shrank
	growAt   time.Time // when they may grow again
	aloneAt  time.Time // when a call last had the device to itself
	useful   usefulCalls
	kinds    map[Kind]measurement
	interval time.Duration // between signatures when the device is fully used; 0 = unknown

	// shared is a clock that runs n times slower while n calls run. Its advance during a call is
	// that call's share of the device's time.
	shared   time.Duration
	sharedAt time.Time
}

type measurement struct {
	latency time.Duration // the shortest of a call that has the device to itself
	mean    time.Duration // of such calls
	at      time.Time     // of the last successful call
}

// usefulCalls tracks how many concurrent calls the highest observed rate needs if none of them waits.
type usefulCalls struct {
	peak  float64
	since time.Time     // start of the current window
	work  time.Duration // in the window
}

func (u *usefulCalls) add(now time.Time, work time.Duration, full bool) {
	const windowCalls, decay = 6, 0.99
	u.work += work
	if window := now.Sub(u.since); window >= windowCalls*work {
		if full { // otherwise a low rate may be due to few requests
			u.peak *= decay
		}
		u.peak = max(u.peak, float64(u.work)/float64(window))
		u.since, u.work = now, 0
	}
}

// slot describes the start of a call. The zero value is no slot.
type slot struct {
	at      time.Time
	shared  time.Duration
	running int  // calls, including this one
	full    bool // it was the last free slot
}

func newDevice(minSlots, maxSlots int) device {
	return device{minSlots: minSlots, maxSlots: maxSlots, slots: min(max(initialSlots, minSlots), maxSlots), kinds: map[Kind]measurement{}}
}

// estimate is what the device needs for one kind of signature. Zero values mean that it is unknown.
type estimate struct{ latency, interval time.Duration }

// estimate ignores an old measurement, because rejected requests would never correct it.
func (d *device) estimate(now time.Time, kind Kind) estimate {
	m, known := d.kinds[kind]
	switch {
	case !known:
		return estimate{interval: d.interval}
	case now.Sub(m.at) >= estimateTTL:
		return estimate{interval: min(d.interval, m.latency)}
	}
	return estimate{m.latency, min(d.interval, m.latency)} // interval may be that of a slower kind
}

func (e estimate) timeFor(signatures int) time.Duration {
	return time.Duration(signatures) * e.interval
}

// callTime returns how long a call takes that starts now, or as soon as a slot is free.
func (d *device) callTime(e estimate) time.Duration {
	if e.latency == 0 {
		return 0
	}
	return max(e.latency, e.timeFor(min(d.running+1, d.slots)))
}

func (d *device) advance(now time.Time) {
	if now.Before(d.sharedAt) { // callers read the clock before they get the lock
		return
	}
	if d.running > 0 {
		d.shared += now.Sub(d.sharedAt) / time.Duration(d.running)
	}
	d.sharedAt = now
}

func (d *device) enter(now time.Time) slot {
	d.advance(now)
	d.running++
	return slot{at: now, shared: d.shared, running: d.running, full: d.running >= d.slots}
}

// leave ends a call, and returns how much of the device's capacity it used. A failed call says
// nothing about the device's speed, but one that took long is a sign of a queue.
func (d *device) leave(now time.Time, s slot, kind Kind, signatures int, ok bool) (used time.Duration) {
	d.advance(now)
	d.running--
	share := d.shared - s.shared
	n := time.Duration(signatures)
	took := max(now.Sub(s.at)/n, 1)
	if !ok {
		if m, known := d.kinds[kind]; known && took > m.latency*3 {
			d.resize(now, s, m.latency, took)
		}
		return share
	}
	alone := s.running == 1 && share/n > took*7/8 // a later call can overtake it
	m := d.measure(now, kind, took, alone)
	d.useful.add(now, n*m.mean+slack, s.full)
	d.remeasure(now, s, took, alone)
	d.resize(now, s, m.latency, took)
	switch each := share / n; {
	case d.interval == 0:
		d.interval = each
	case s.full || each < d.interval: // with free slots, the device may have been partly idle
		d.interval += (each - d.interval) / 4
	}
	return min(share, n*d.interval)
}

// measure records a successful call, and returns what is known of its kind.
func (d *device) measure(now time.Time, kind Kind, took time.Duration, alone bool) measurement {
	m, known := d.kinds[kind]
	switch {
	case !known:
		m.latency, m.mean = took, took
	case alone: // a device that has become slower loses slots until it is measured here
		m.latency += (took - m.latency) / 4
		m.mean += (took - m.mean) / 4
	}
	m.latency, m.at = min(m.latency, took), now
	m.mean = min(m.mean, m.latency*maxJitter)
	d.kinds[kind] = m
	return m
}

// remeasure occasionally runs a few calls one at a time while few slots are left. Under a backlog,
// nothing else tells a longer round trip from a queue inside the device.
func (d *device) remeasure(now time.Time, s slot, took time.Duration, alone bool) {
	const calls, everyCalls = 6, 100
	switch {
	case alone || d.aloneAt.IsZero():
		d.aloneAt = now
	case s.full && d.slots <= initialSlots && now.Sub(d.aloneAt) >= max(estimateTTL, everyCalls*took):
		d.slots, d.aloneAt, d.growAt = 1, now, now.Add(calls*took)
	}
}

func (d *device) resize(now time.Time, s slot, latency, took time.Duration) {
	queued := took - latency - slack
	if queued < min(latency/2, maxQueued/2) && !now.Before(d.growAt) {
		d.slots = max(d.slots, s.running+1+s.running/4)
	}
	d.slots = min(d.slots, max(initialSlots, int(d.useful.peak*3/2)+1))
	switch {
	case queued < min(latency*3/2, maxQueued):
		d.promptAt = now
	case now.Sub(d.promptAt) >= shrinkAfter, latency > maxQueued:
		d.slots, d.promptAt, d.growAt = d.slots*3/4, now, now.Add(probeEvery*latency)
	}
	d.slots = min(max(d.slots, d.minSlots, int(min(slack/latency, maxSlots))), d.maxSlots)
}
