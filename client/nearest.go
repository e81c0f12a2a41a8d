package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"
)

// A client that knows several nodes finds out how long it takes to connect to each, and asks
// the nearest one first. Of those that are about equally near it chooses one at random, so
// that many clients spread over them. A node that fails is left out for a while, and asked
// again once it accepts connections.
//
// A program that makes a few calls and ends is not made slower: the nodes are compared in the
// background, and only if the first node turns out to be far, the client signs concurrently, or it
// lives for a while.
const (
	farTrip      = 20 * time.Millisecond // to a node that is far
	compareAfter = time.Second
	compareEvery = time.Minute
	alikeTrips   = 2 * time.Millisecond // a difference that does not matter
	firstAway    = 2 * time.Second      // after a failure; each further one doubles it
	longestAway  = time.Minute
	recheckAfter = 100 * time.Millisecond // doubles each time
	maxRechecks  = 5

	// A comparison opens two connections to every listener. Thousands of verifiers must not do that
	// every minute, or all together when a node is slow. They compare after about this many calls,
	// or this long after a comparison was due.
	verifierCalls = 128
	verifierDelay = 10 * time.Minute
)

// distances has what a client knows about its nodes' distances. It is safe for concurrent use.
type distances struct {
	dial func(ctx context.Context, network, addr string) (net.Conn, error)

	mu     sync.Mutex // guards the rest
	nodes  map[string]*distance
	next   time.Time // when the nodes are compared again; zero = no call was made yet
	active bool      // they are being compared

	verifier  bool // the client waits for changes
	callsLeft int  // until a verifier may compare again

	rechecks  int       // since the last regular comparison
	recheckAt time.Time // the earliest time for the next one
}

// distance is that of one listener.
type distance struct {
	trip  time.Duration // to connect; 0 = not measured
	order uint64        // random, among nodes that are equally near
	away  bool          // it failed and was not seen since
	until time.Time     // when to look for it again
	delay time.Duration // length of its last absence
}

func newDistances(dial func(context.Context, string, string) (net.Conn, error)) *distances {
	return &distances{dial: dial, nodes: map[string]*distance{}}
}

// connect is dial for the client's own connections. If it takes long, the client looks for a
// nearer node soon.
func (d *distances) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	began := time.Now()
	c, err := d.dial(ctx, network, addr)
	if err == nil && time.Since(began) >= farTrip {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.next.After(began) && !d.compared() {
			d.next = began
		}
	}
	return c, err
}

// markVerifier makes comparisons rare unless the client is busy.
func (d *distances) markVerifier() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.verifier = true
}

func (d *distances) isVerifier() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.verifier
}

// compared reports whether the nodes have been compared. The caller holds the mutex.
func (d *distances) compared() bool {
	for _, n := range d.nodes {
		if n.trip > 0 {
			return true
		}
	}
	return false
}

// sort puts base URLs in the order in which to ask them. Without measurements it keeps their
// order.
func (d *distances) sort(list []string) {
	if len(list) < 2 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if d.next.IsZero() {
		d.next = now.Add(compareAfter)
	}
	nearest := time.Duration(0)
	for _, base := range list {
		n := d.nodes[base]
		if n == nil {
			n = &distance{order: rand.Uint64()}
			d.nodes[base] = n
		}
		if n.trip > 0 && !n.away && (nearest == 0 || n.trip < nearest) {
			nearest = n.trip
		}
	}
	d.callsLeft = max(d.callsLeft-1, 0)
	if !d.active && !now.Before(d.next) && (!d.verifier || d.callsLeft == 0 || now.Sub(d.next) > verifierDelay) {
		d.callsLeft = verifierCalls/2 + rand.N(verifierCalls)
		d.active, d.rechecks = true, 0
		go d.compare(false)
	}
	if nearest == 0 {
		return
	}
	slices.SortStableFunc(list, func(a, b string) int { return d.nodes[a].compare(d.nodes[b], nearest) })
}

// compare orders two nodes: those that are away last, before them those that are not measured.
func (n *distance) compare(o *distance, nearest time.Duration) int {
	class := func(n *distance) int {
		switch {
		case n.away:
			return 3
		case n.trip == 0:
			return 2
		case !alike(nearest, n.trip):
			return 1
		}
		return 0
	}
	mine, its := class(n), class(o)
	switch {
	case mine != its:
		return cmp.Compare(mine, its)
	case n.away:
		return n.until.Compare(o.until)
	case mine == 0:
		return cmp.Compare(n.order, o.order)
	}
	return cmp.Compare(n.trip, o.trip)
}

func (d *distances) isAway(base string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.nodes[base]
	return n != nil && n.away
}

// alike reports whether a trip is not much longer than the shortest one.
func alike(shortest, trip time.Duration) bool { return trip <= shortest+shortest/4+alikeTrips }

// extra returns how much farther other is than home, 0 if they are about equally near. ok is false
// if other is away. It is also false until both are measured.
func (d *distances) extra(home, other string) (extra time.Duration, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h, o := d.nodes[home], d.nodes[other]
	switch {
	case h == nil || o == nil || h.away || o.away:
		return 0, false
	case h.trip > 0 && o.trip > 0 && alike(h.trip, o.trip):
		return 0, true
	}
	// A burst of calls delays the measurement, so a node that seems far is measured a few more times.
	if now := time.Now(); !d.active && d.rechecks < maxRechecks && !now.Before(d.recheckAt) {
		d.active, d.recheckAt = true, now.Add(recheckAfter<<d.rechecks)
		d.rechecks++
		go d.compare(true)
	}
	return o.trip - h.trip, h.trip > 0 && o.trip > 0
}

// compare connects to all nodes and notes how long it takes. A recheck only lowers the distances.
func (d *distances) compare(recheck bool) {
	d.mu.Lock()
	var bases []string
	now := time.Now()
	for base, n := range d.nodes {
		if !n.away || !now.Before(n.until) {
			bases = append(bases, base)
		}
	}
	d.mu.Unlock()
	var all sync.WaitGroup
	for _, base := range bases {
		all.Go(func() {
			trip, err := d.measure(base)
			d.mu.Lock()
			defer d.mu.Unlock()
			n := d.nodes[base]
			if err != nil {
				n.fail(time.Now())
				return
			}
			if recheck && n.trip > 0 {
				trip = min(trip, n.trip)
			}
			n.trip, n.away = max(trip, 1), false
		})
	}
	all.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.active, d.next = false, time.Now().Add(compareEvery)
	for _, n := range d.nodes {
		if n.away && n.until.Before(d.next) {
			d.next = n.until
		}
	}
}

// measure connects twice, because the first time may include the look-up of a name.
func (d *distances) measure(base string) (trip time.Duration, err error) {
	u, err := url.Parse(base)
	if err != nil {
		return 0, err
	}
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), u.Scheme) // the ports have the names of the schemes
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	for range 2 {
		began := time.Now()
		c, err := d.dial(ctx, "tcp", addr)
		if err != nil {
			return 0, err
		}
		took := time.Since(began)
		if err := c.Close(); err != nil {
			return 0, err
		}
		if trip == 0 || took < trip {
			trip = took
		}
	}
	return trip, nil
}

// fail leaves a node out for a while.
func (n *distance) fail(now time.Time) {
	n.delay = min(max(2*n.delay, firstAway), longestAway)
	n.away, n.until = true, now.Add(n.delay)
}

// failed notes that a node did not do what it should.
func (d *distances) failed(base string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := d.nodes[base]; n != nil && (!n.away || d.verifier) {
		n.fail(time.Now())
		if n.until.Before(d.next) {
			d.next = n.until
		}
	}
}

// worked notes that a node does.
func (d *distances) worked(base string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := d.nodes[base]; n != nil {
		n.away, n.delay = false, 0
	}
}
