package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// Each node has its own HSM, so concurrent signing calls go to the node that has the fewest of
// them. A call goes to a more distant node only if it would finish sooner there. A lone caller
// stays with the preferred node.
const (
	avoidFor      = 10 * time.Second // a node that could not sign with a key
	latencyTTL    = 2 * time.Second
	maxTargets    = 1024
	latencyWeight = 8 // calls in the moving average
)

// lastingCodes are the other errors that the next call to the same node would also get.
var lastingCodes = []wire.Code{wire.InstanceNotHere, wire.Sealed, wire.NotAvailable, wire.AuditUnavailable, wire.ClockUnsure}

// target groups the signing calls that the same nodes can serve, at the same cost. The zero value
// belongs to calls that do not sign.
type target struct {
	path, kid, pinned string
	batch, upload     bool
}

// workload tracks a client's signing calls. It is safe for concurrent use.
type workload struct {
	mu      sync.Mutex
	running map[string]int // attempts, by base URL
	targets map[target]*targetLoad
}

// targetLoad tracks the calls of one target.
type targetLoad struct {
	limiter limiter               // has its own mutex
	nodes   map[string]*nodeTimes // by base URL; guarded by workload.mu
}

// nodeTimes describes the recent calls of one target at one node.
type nodeTimes struct {
	latency, fastest time.Duration
	seenAt           time.Time
	avoidUntil       time.Time
}

func (w *workload) target(key target) *targetLoad {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.targets[key]
	if l == nil {
		if w.targets == nil || len(w.targets) >= maxTargets {
			w.targets = map[target]*targetLoad{}
		}
		l = &targetLoad{nodes: map[string]*nodeTimes{}}
		w.targets[key] = l
	}
	return l
}

func (l *targetLoad) at(base string) *nodeTimes {
	n := l.nodes[base]
	if n == nil {
		n = new(nodeTimes)
		l.nodes[base] = n
	}
	return n
}

// start moves the best of bases to the front, and counts an attempt there. bases must be in the
// order of preference.
func (w *workload) start(l *targetLoad, bases []string, trips *distances, view *memberView) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running == nil {
		w.running = map[string]int{}
	}
	moveToFront(bases, w.choose(l, bases, trips, view))
	w.running[bases[0]]++
}

func (w *workload) choose(l *targetLoad, bases []string, trips *distances, view *memberView) string {
	now := time.Now()
	if !slices.ContainsFunc(bases, func(base string) bool { return w.running[base] > 0 }) {
		return bases[0]
	}
	usable := slices.DeleteFunc(slices.Clone(bases), func(base string) bool {
		return now.Before(l.at(base).avoidUntil) || view.isRetired(base) || trips.isAway(base)
	})
	if len(usable) == 0 {
		return bases[0]
	}
	best, home := usable[0], l.at(usable[0])
	for _, base := range usable[1:] {
		extra, ok := trips.extra(usable[0], base)
		if !ok || w.running[base] >= w.running[best] {
			continue
		}
		expected := home.fastest + extra
		if n := l.at(base); now.Sub(n.seenAt) < latencyTTL {
			expected = max(expected, n.latency)
		}
		if extra == 0 || expected < home.latency {
			best = base
		}
	}
	return best
}

// end records the result of an attempt that start counted. total includes connecting.
func (w *workload) end(l *targetLoad, base string, total time.Duration, r result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running[base]--; w.running[base] == 0 {
		delete(w.running, base)
	}
	n, now := l.at(base), time.Now()
	switch {
	case r.err == nil:
		if n.seenAt.IsZero() {
			n.latency, n.fastest = r.took, r.took
		}
		n.latency += (r.took - n.latency) / latencyWeight
		n.fastest, n.seenAt, n.avoidUntil = min(n.fastest, r.took), now, time.Time{}
		l.limiter.succeeded(total, n.fastest)
	case r.retry && (!r.answered || cannotSign(r.err) || slices.Contains(lastingCodes, wire.CodeOf(r.err))):
		n.avoidUntil = now.Add(avoidFor)
	}
}

// trySigner is try for the best of bases, which it moves to the front.
func (t *attempts) trySigner(ctx context.Context, bases []string) (r result) {
	w := &t.client.workload
	w.start(t.load, bases, t.client.trips, t.client.view.Load())
	began := time.Now()
	r.err = context.Canceled // if a callback panics
	defer func() { w.end(t.load, bases[0], time.Since(began), r) }()
	return t.try(ctx, bases[0])
}
