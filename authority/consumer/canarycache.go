package consumer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	canaryTTL         = lifecycle.Hour // how long challenges reuse canaries and algorithm tests
	maxCachedCanaries = 1024           // sets of 7 KB, or up to 80 KB with ML-DSA

	// signingAtOnce is how many sets of canaries this node requests from one key store at the same
	// time, so that most of the key store's capacity stays free for callers.
	signingAtOnce = 2
)

// canarySet contains the valid items and the decoys of one kid. Challenges share it and must not
// change it. They reuse both halves, because repetition would otherwise reveal the valid items.
type canarySet struct {
	CanaryKID
	canary signing.Canary
	good   uint16 // bit n: item n is valid
}

// canaryRequest requests canaries of holder's kid for one instance of a consumer.
type canaryRequest struct {
	cluster, consumer, instance string
	holder                      *lifecycle.Instance
	alg                         lifecycle.Algorithm
}

type canaryCacheKey struct {
	consumer, kid string
	holder        lifecycle.NodeID
}

// cachedCanaries serves concurrent requests with one call to the holder. A request never joins a call
// that has begun, so the holder's release check always follows the request's arrival.
type cachedCanaries struct {
	requests  batch.Batcher[canaryRequest, *canarySet]
	expiresAt lifecycle.Instant
	slots     chan struct{} // the holder's semaphore, of signingAtOnce
	set       *canarySet    // nil until signed; only the batch in flight uses it
}

// canaryCache lets all instances of a consumer share the same HSM signatures.
type canaryCache struct {
	mu      sync.Mutex // guards the maps, so that concurrent requests find the same entry
	entries map[canaryCacheKey]*cachedCanaries
	slots   map[lifecycle.NodeID]chan struct{}
}

// cacheEntry finds or creates the entry for a request.
func (s *Service) cacheEntry(r canaryRequest) *cachedCanaries {
	c, now := &s.canaries, s.now()
	key := canaryCacheKey{r.consumer, r.holder.KID, r.holder.Node}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil && now < e.expiresAt {
		return e
	}
	maps.DeleteFunc(c.entries, func(_ canaryCacheKey, e *cachedCanaries) bool {
		return now >= e.expiresAt || len(c.entries) >= maxCachedCanaries // a full cache evicts a random entry
	})
	if c.slots[key.holder] == nil {
		c.slots[key.holder] = make(chan struct{}, signingAtOnce)
	}
	e := &cachedCanaries{expiresAt: now.Add(canaryTTL), slots: c.slots[key.holder]}
	e.requests.Process = func(ctx context.Context, requests []canaryRequest) ([]*canarySet, error) {
		if err := s.revalidate(ctx, e, requests[0]); err != nil {
			s.Log.Warn("have canaries signed", "key", r.holder.Key, "kid", key.kid, "node", key.holder.Short(), "err", err)
			return nil, err
		}
		return slices.Repeat([]*canarySet{e.set}, len(requests)), nil
	}
	c.entries[key] = e
	return e
}

// revalidate returns nil if e.set may be released now. Only the holder can decide that: this node may
// be stale or have no lease, and does not know the holder's local seals.
func (s *Service) revalidate(ctx context.Context, e *cachedCanaries, r canaryRequest) error {
	if e.set != nil {
		_, err := s.signAt(ctx, r.holder.Node, e.set.canary, nil)
		if err == nil || errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		// A node that may no longer sign rejects the next request too.
	}
	select {
	case e.slots <- struct{}{}:
		defer func() { <-e.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	set, err := s.newCanarySet(ctx, r)
	if err == nil {
		e.set = set
	}
	return err
}
