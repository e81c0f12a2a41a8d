package api

import (
	"sync"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
)

// cacheLifetime says how long a cached answer may be used that was made from many rows. Every
// open console asks for such answers every two seconds.
//
// While the state does not change, an answer is good for unchangedFor. After a change, an answer
// from few rows is made again at once. One from many rows is used for another millisecond per row,
// so that making it takes at most a hundredth of a processor. A caller who asks for a minimum index
// always gets an answer from that state. Scrapes get that millisecond per row even without a change.
type cacheLifetime struct {
	epoch, index uint64
	at           lifecycle.Instant
	afterChange  lifecycle.Milliseconds
	unchanged    lifecycle.Milliseconds // replaces unchangedFor if it is longer
}

const (
	unchangedFor   = 10 * lifecycle.Second
	maxAfterChange = lifecycle.Minute
	fewRows        = 100
)

// startLifetime starts the lifetime of an answer that was made from this many rows.
func startLifetime(c *call, now lifecycle.Instant, rows int) cacheLifetime {
	pos := c.snap.Position()
	l := cacheLifetime{epoch: pos.Epoch, index: pos.Index, at: now}
	if rows > fewRows {
		l.afterChange = min(lifecycle.Milliseconds(rows), maxAfterChange)
	}
	return l
}

// serves reports whether the cached answer can be used for a request.
func (l *cacheLifetime) serves(c *call, now lifecycle.Instant) bool {
	pos := c.snap.Position()
	if l.at == 0 || now < l.at || pos.Epoch != l.epoch {
		return false
	}
	if c.scrape && now < l.at.Add(l.afterChange) {
		return true
	}
	if pos.Index == l.index {
		return now < l.at.Add(max(unchangedFor, l.unchanged))
	}
	if c.scrape {
		return false
	}
	asked, err := transport.ParseFreshness(c.r.Header, true)
	return err == nil && asked.Level != ledger.Linearizable && asked.MinIndex <= l.index && now < l.at.Add(l.afterChange)
}

// cached is an answer that is made from many rows, with its lifetime.
type cached[T any] struct {
	mu       sync.Mutex // held while the answer is made, so that simultaneous requests share the work
	lifetime cacheLifetime
	answer   T

	// costly makes the millisecond per row apply even while the state does not change.
	costly bool
}

// get returns the cached answer if it can be used, and otherwise has another one made. Readers of
// the former one may still use it, so it is never changed.
func (k *cached[T]) get(c *call, now lifecycle.Instant, produce func() (answer T, rows int, err error)) (T, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lifetime.serves(c, now) {
		return k.answer, nil
	}
	answer, rows, err := produce()
	if err == nil {
		k.answer, k.lifetime = answer, startLifetime(c, now, rows)
		if k.costly {
			k.lifetime.unchanged = k.lifetime.afterChange
		}
	}
	return answer, err
}

// evictIf discards the cached answer if it is outdated for a reason outside the state.
func (k *cached[T]) evictIf(outdated func(T) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if outdated(k.answer) {
		k.lifetime = cacheLifetime{}
	}
}
