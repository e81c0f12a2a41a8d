package rotation

import (
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// After a refusal, a step is proposed again after a delay, which doubles each time up to a
// limit.
const (
	firstConflictDelay = lifecycle.Second / 10
	firstRefusalDelay  = lifecycle.Second
	longestDelay       = 5 * lifecycle.Minute
)

// stepID identifies a step in several plans.
type stepID struct {
	kind    command.Kind
	key     lifecycle.KeyID
	version uint64
	node    lifecycle.NodeID
}

// refusals remembers which steps were refused, and until when they are delayed. The zero
// value is ready.
type refusals struct {
	mu   sync.Mutex // owns rest
	rest map[stepID]pause
}

type pause struct {
	until lifecycle.Instant
	delay lifecycle.Milliseconds
}

// add delays a step, twice as long as the last time.
func (r *refusals) add(id stepID, now lifecycle.Instant, first lifecycle.Milliseconds) lifecycle.Milliseconds {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rest == nil {
		r.rest = map[stepID]pause{}
	}
	p := pause{delay: first}
	if old, ok := r.rest[id]; ok {
		p.delay = min(max(2*old.delay, first), longestDelay)
	}
	p.until = now.Add(p.delay)
	r.rest[id] = p
	return p.delay
}

func (r *refusals) drop(id stepID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.rest, id)
}

func (r *refusals) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.rest)
}

// filter removes delayed steps, and forgets those that are no longer planned.
func (r *refusals) filter(steps []Step, now lifecycle.Instant) []Step {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.rest) == 0 {
		return steps
	}
	var ready []Step
	planned := map[stepID]pause{}
	for _, s := range steps {
		id := s.id
		p, resting := r.rest[id]
		if resting {
			planned[id] = p
		}
		if !resting || p.until <= now {
			ready = append(ready, s)
		}
	}
	r.rest = planned
	return ready
}

// next returns when the first delay ends, 0 if there is none.
func (r *refusals) next() (at lifecycle.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.rest {
		if at == 0 || p.until < at {
			at = p.until
		}
	}
	return at
}
