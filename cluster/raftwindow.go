package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// inFlight is how many AppendEntries requests to a near follower may be unanswered. Raft sends
	// empty ones to report commits, and this package sends notices, so there
	// must be room for the next entry. With more, a follower with a slow disk would queue what it
	// could store in one batch.
	inFlight = 8
	// maxInFlight is the same for the farthest follower. Over a long link, requests follow each
	// other at the distance that a near follower has, so there are more on their way.
	maxInFlight = 128
	nearTrip    = 10 * time.Millisecond // for which inFlight is enough
)

// window limits the unanswered requests of a pipeline by the round trip of its link.
type window struct {
	mu      sync.Mutex
	changed *sync.Cond // of the fields below
	open    int
	trip    time.Duration // the shortest that was seen; 0 = none yet
	over    bool
}

func newWindow() *window {
	w := new(window)
	w.changed = sync.NewCond(&w.mu)
	return w
}

func (w *window) limit() int {
	return min(inFlight*int(1+w.trip/nearTrip), maxInFlight)
}

// isNear reports whether the link is short, or has not been measured yet.
func (w *window) isNear() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.trip < nearTrip
}

// enter waits until another request may be sent.
func (w *window) enter() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.open >= w.limit() && !w.over {
		w.changed.Wait()
	}
	if w.over {
		return raft.ErrPipelineShutdown
	}
	w.open++
	return nil
}

// leave notes an answer to a request that was sent at a time.
func (w *window) leave(sent time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if trip := time.Since(sent); w.trip == 0 || trip < w.trip {
		w.trip = trip
	}
	w.open--
	w.changed.Signal()
}

func (w *window) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
	w.changed.Broadcast()
}
