package idp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Intervals between two fetches of a provider's keys.
const (
	RefreshInterval = 4 * time.Minute // so that a key that the provider withdraws is rejected within five minutes
	RetryInterval   = time.Minute     // while a key is missing, because anybody can send a token that needs it
	minInterval     = time.Second     // after the provider's row has changed, which a leader can repeat at will
)

// UnconfirmedKeyError is returned for a token whose key is in the log, but was not fetched by this
// node.
type UnconfirmedKeyError struct {
	IDP string
	kid string
}

func (e *UnconfirmedKeyError) Error() string {
	return fmt.Sprintf("the token is signed with key %.80q, which %s did not publish when this node last fetched its keys: request a new token, or retry in a minute", e.kid, e.IDP)
}

// KeyCache stores the keys that this node has fetched itself. If changes must be signed, a key in
// the log verifies tokens only if it is also here, because a leader can record any key.
type KeyCache struct {
	mu      sync.RWMutex // guards entries and their fields
	entries map[string]*cacheEntry
}

type cacheEntry struct {
	source  source
	keys    []lifecycle.IDPKey // of the last successful fetch
	err     error              // of the last fetch
	began   time.Time          // the last fetch
	rev     uint64             // of the provider's row at that time
	running chan struct{}      // closed when the current fetch ends; nil = there is none
}

// source is where a provider's keys come from. Keys from an earlier source are not used.
type source struct{ issuer, url, ca string }

func sourceOf(p *lifecycle.IDP) source { return source{p.Issuer, p.Source, p.CA} }

// contains reports whether this node has fetched a key.
func (c *KeyCache) contains(p *lifecycle.IDP, key lifecycle.IDPKey) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	e := c.entries[p.Name]
	return e != nil && e.source == sourceOf(p) && slices.ContainsFunc(e.keys, key.Same)
}

// Refresh fetches a provider's keys if that is due, and returns the error of the last fetch.
// Concurrent calls share one fetch. After a failure, the keys from before stay in the cache.
func (c *KeyCache) Refresh(ctx context.Context, proxy Proxy, p *lifecycle.IDP, now time.Time) error {
	e := c.entry(p)
	for {
		c.mu.Lock()
		if e.running == nil && e.due(p, now) {
			delay := minInterval - now.Sub(e.began).Abs()
			e.began, e.rev, e.running = now, p.Rev, make(chan struct{})
			go c.fetch(context.WithoutCancel(ctx), proxy, p, e, delay) // it continues for the other callers if this one gives up
		}
		running, err := e.running, e.err
		c.mu.Unlock()
		if running == nil {
			return err
		}
		select {
		case <-running:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *KeyCache) entry(p *lifecycle.IDP) *cacheEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[string]*cacheEntry{}
	}
	if e := c.entries[p.Name]; e == nil || e.source != sourceOf(p) {
		c.entries[p.Name] = &cacheEntry{source: sourceOf(p)}
	}
	return c.entries[p.Name]
}

func (e *cacheEntry) due(p *lifecycle.IDP, now time.Time) bool {
	age := now.Sub(e.began).Abs() // the clock may have been set back
	if e.err == nil && !lifecycle.KeysLost(p.PublicKeys(), e.keys) {
		return age >= RefreshInterval
	}
	return age >= RetryInterval || p.Rev > e.rev
}

func (c *KeyCache) fetch(ctx context.Context, proxy Proxy, p *lifecycle.IDP, e *cacheEntry, delay time.Duration) {
	time.Sleep(delay)
	set, err := proxy.Fetch(ctx, p)
	if errors.Is(err, ErrNoKeys) {
		err = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.err = err; err == nil {
		e.keys = set.Keys
	}
	close(e.running)
	e.running = nil
}

// Failures returns the error of each provider whose last fetch failed.
func (c *KeyCache) Failures() map[string]error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	failures := map[string]error{}
	for name, e := range c.entries {
		if e.err != nil {
			failures[name] = e.err
		}
	}
	return failures
}

// Retain evicts the keys of all other providers, and returns those of providers that have an entry.
func (c *KeyCache) Retain(providers []*lifecycle.IDP) (cached []*lifecycle.IDP) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(name string, _ *cacheEntry) bool {
		return !slices.ContainsFunc(providers, func(p *lifecycle.IDP) bool { return p.Name == name })
	})
	return slices.DeleteFunc(slices.Clone(providers), func(p *lifecycle.IDP) bool { return c.entries[p.Name] == nil })
}
