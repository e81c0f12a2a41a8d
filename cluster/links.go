package cluster

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// linkKept is how long a measurement is reported. Only surveys measure links to read replicas.
	linkKept = 4 * warmEvery
	// suspectFor is how long a link is probed often after it came back, in case it flaps.
	suspectFor = 30 * time.Second
	// callsKept is how long an incoming request shows that its sender is running.
	callsKept = warmEvery + 5*time.Second
	// startTime is how long a starting node may send requests before it serves any.
	startTime = 10 * time.Second
	flapsKept = 10 * time.Minute
	maxFlaps  = 100
	// maxLinkAge limits the durations that peers report, so that sums of them cannot overflow.
	maxLinkAge = 10 * 365 * 24 * time.Hour
)

// LinkState is the result of the latest request over a link.
type LinkState string

// Link states.
const (
	LinkUp      LinkState = "up"
	LinkTimeout LinkState = "timeout" // no response, or no route
	LinkRefused LinkState = "refused" // usually, the peer is stopped
	LinkFailed  LinkState = "failed"  // any other error
)

func linkState(err error) LinkState {
	netErr, isNetErr := errors.AsType[net.Error](err)
	switch {
	case err == nil:
		return LinkUp
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, ledger.ErrStopped):
		return LinkRefused
	case isNetErr && netErr.Timeout(), errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return LinkTimeout
	}
	return LinkFailed
}

// NetworkReport describes a node's contact with the others. It contains durations, not times,
// because the clocks of nodes may differ.
type NetworkReport struct {
	Leader lifecycle.NodeID `json:"leader,omitempty"`
	Term   uint64           `json:"term"`
	// Serving is how long the node has served peers without a restart or a pause. Requests that
	// failed before then say nothing about the network.
	Serving time.Duration `json:"serving_ns"`
	Links   []LinkReport  `json:"links,omitempty"`

	Age time.Duration `json:"-"` // how long ago Survey received the report
}

// LinkReport describes the requests from one node to a peer.
type LinkReport struct {
	Peer      lifecycle.NodeID `json:"peer"`
	State     LinkState        `json:"state"`
	For       time.Duration    `json:"for_ns"` // how long it has been up, or not up
	RoundTrip time.Duration    `json:"round_trip_ns,omitempty"`
	// Checked is the age of the latest response if the link is up. Otherwise it is the time since
	// the last two failed requests began, or the only one.
	Checked   time.Duration `json:"checked_ns"`
	Confirmed bool          `json:"confirmed,omitempty"` // two consecutive requests have failed
	Incoming  bool          `json:"incoming,omitempty"`  // the link is not up, but the peer's requests keep arriving
	Flaps     int           `json:"flaps,omitempty"`     // recoveries within flapsKept, not counting the peer's restarts
}

// links records the result of every request for a report. All times are Elapsed times.
type links struct {
	suspect chan struct{} // wakes keepWarm

	mu           sync.Mutex
	by           map[lifecycle.NodeID]*link
	tickedAt     time.Duration
	resumedAt    time.Duration // end of this process's last pause
	serving      bool
	servingSince time.Duration
}

type link struct {
	state        LinkState
	since        time.Duration
	began, ended time.Duration // of the latest request that counted
	trip         time.Duration
	failures     int           // consecutive
	failingFrom  time.Duration // see LinkReport.Checked
	suspectUntil time.Duration
	flaps        []time.Duration

	firstCall, lastCall time.Duration // requests from the peer since the link went down; 0 = none
	peerServing         bool          // the last of them showed that the peer was neither starting nor stopping
}

func newLinks() *links {
	return &links{suspect: make(chan struct{}, 1), by: map[lifecycle.NodeID]*link{}}
}

// noticePause must be called more often than once per limit. A longer gap means that the process
// was paused or had no CPU, which must not be blamed on the network.
func (l *links) noticePause(now, limit time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tickedAt != 0 && now-l.tickedAt > limit {
		l.resumedAt = now
	}
	l.tickedAt = max(l.tickedAt, now)
}

func (l *links) wake() {
	select {
	case l.suspect <- struct{}{}:
	default:
	}
}

// succeeded records a response. peer is nil if the response had no NetworkReport.
func (l *links) succeeded(id lifecycle.NodeID, began, now time.Duration, peer *NetworkReport) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.by[id]
	if k == nil {
		k = &link{}
		l.by[id] = k
	}
	if k.failures > 1 && peer != nil && peer.Serving > now-k.failingFrom {
		k.flaps = append(k.flaps[max(0, len(k.flaps)-maxFlaps+1):], now)
		k.suspectUntil = now + suspectFor
	}
	if k.state != LinkUp {
		k.since = now
	}
	k.state, k.failures = LinkUp, 0
	k.began, k.ended, k.trip = began, now, now-began
	k.firstCall, k.lastCall, k.peerServing = 0, 0, false
}

// failed records a request that got no report.
func (l *links) failed(id lifecycle.NodeID, began, now time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.by[id]
	if began < l.resumedAt || (k != nil && began < k.ended) {
		return // one stall fails all concurrent requests, and must count only once
	}
	if k == nil || k.state == LinkUp {
		l.wake()
	}
	if k == nil {
		k = &link{}
		l.by[id] = k
	}
	if k.failures == 0 || errors.Is(err, ledger.ErrStopped) { // a stopping peer responds, so the link works
		k.failures, k.since, k.failingFrom = 1, began, began
		k.firstCall, k.lastCall, k.peerServing = 0, 0, false
	} else {
		k.failures++
		k.failingFrom = k.began
	}
	k.state, k.began, k.ended = linkState(err), began, now
}

func (l *links) isServing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.serving
}

// called records a request from a peer. See ConfirmReq.Leaderless.
func (l *links) called(id lifecycle.NodeID, now time.Duration, leaderless bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.serving {
		l.serving, l.servingSince = true, now
	}
	k := l.by[id]
	if k == nil {
		return
	}
	if k.state == LinkUp {
		if leaderless { // perhaps it accepts no connections
			k.suspectUntil = max(k.suspectUntil, now+2*warmSoon)
			l.wake()
		}
		return
	}
	// A peer that is stopping may call too, but it does not let requests time out.
	k.peerServing = leaderless && k.state == LinkTimeout && k.failures > 1
	if k.firstCall == 0 || now-k.lastCall > callsKept {
		k.firstCall = now
	}
	k.lastCall = now
}

// suspects returns the members whose links are down or have just flapped. It deletes the links of
// removed nodes.
func (l *links) suspects(now time.Duration, member func(lifecycle.NodeID) bool) (ids []lifecycle.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, k := range l.by {
		switch {
		case !member(id):
			delete(l.by, id)
		case k.state != LinkUp || now < k.suspectUntil:
			ids = append(ids, id)
		}
	}
	return ids
}

// failures returns how many consecutive requests to a peer have failed.
func (l *links) failures(id lifecycle.NodeID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := l.by[id]; k != nil {
		return k.failures
	}
	return 0
}

func (l *links) report(now time.Duration) *NetworkReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := &NetworkReport{}
	if l.serving {
		out.Serving = now - max(l.servingSince, l.resumedAt)
	}
	for _, id := range slices.Sorted(maps.Keys(l.by)) {
		k := l.by[id]
		k.flaps = slices.DeleteFunc(k.flaps, func(at time.Duration) bool { return now-at > flapsKept })
		if now-k.ended > linkKept {
			continue
		}
		r := LinkReport{Peer: id, State: k.state, For: now - k.since, Flaps: len(k.flaps)}
		if k.state == LinkUp {
			r.RoundTrip, r.Checked = k.trip, now-k.ended
		} else {
			r.Checked, r.Confirmed = now-k.failingFrom, k.failures > 1
			started := k.peerServing || k.lastCall-k.firstCall > startTime
			r.Incoming = started && now-k.lastCall < callsKept
		}
		out.Links = append(out.Links, r)
	}
	return out
}

// networkReport returns this node's leader and links.
func (n *Node) networkReport() *NetworkReport {
	now, lead, trips := n.Elapsed(), n.Leadership(), n.RoundTrips()
	n.links.noticePause(now, n.RaftTimeout)
	r := n.links.report(now)
	r.Leader, r.Term = lead.Leader, lead.Term
	for i := range r.Links {
		k := &r.Links[i]
		if k.State != LinkUp {
			continue
		}
		if trip, ok := trips[k.Peer]; ok {
			k.RoundTrip = trip
		}
		if at, ok := n.peers.lastHeard(k.Peer); ok { // a leader hears its followers all the time
			k.Checked = min(k.Checked, now-at)
		}
	}
	return n.validNetwork(n.ID, r)
}

// validNetwork returns a copy of a node's report with at most one link for each other member, and
// with all values in range. r may be nil.
func (n *Node) validNetwork(from lifecycle.NodeID, r *NetworkReport) *NetworkReport {
	if r == nil {
		return nil
	}
	clamp := func(d time.Duration) time.Duration { return min(max(d, 0), maxLinkAge) }
	out := &NetworkReport{Term: r.Term, Serving: clamp(r.Serving)}
	if n.Member(r.Leader) {
		out.Leader = r.Leader
	}
	listed := map[lifecycle.NodeID]bool{from: true}
	for _, k := range r.Links {
		if listed[k.Peer] || !n.Member(k.Peer) || !slices.Contains([]LinkState{LinkUp, LinkTimeout, LinkRefused, LinkFailed}, k.State) {
			continue
		}
		listed[k.Peer] = true
		k.For, k.RoundTrip, k.Checked = clamp(k.For), clamp(k.RoundTrip), clamp(k.Checked)
		k.Flaps = min(max(k.Flaps, 0), maxFlaps)
		out.Links = append(out.Links, k)
	}
	return out
}

// measured records the result of a request for a report that began at the given time.
func (n *Node) measured(ctx context.Context, id lifecycle.NodeID, began time.Duration, report Report, err error) {
	now := n.Elapsed()
	n.links.noticePause(now, n.RaftTimeout)
	switch {
	case err == nil:
		n.links.succeeded(id, began, now, report.Network)
	case !errors.Is(ctx.Err(), context.Canceled):
		n.links.failed(id, began, now, err)
	}
}
