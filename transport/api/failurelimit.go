package api

import "context"

type deferredFailureKey struct{}

// A DeferredFailure postpones the limit on failed authentications, for a listener in this process that
// tries several credentials of one caller. Each request then reports the cause of its failure instead
// of rate_limited. It belongs to one goroutine.
type DeferredFailure struct {
	count func() error // nil until a request has failed
}

// WithDeferredFailure returns a context whose requests record a failed authentication in d.
func WithDeferredFailure(ctx context.Context, d *DeferredFailure) context.Context {
	return context.WithValue(ctx, deferredFailureKey{}, d)
}

// Count counts the recorded failures as one, and returns an error if that exceeds the limit.
func (d *DeferredFailure) Count() error {
	if d.count == nil {
		return nil
	}
	return d.count()
}

// countFailure counts a failed authentication, and returns an error if that exceeds the limit.
func (c *call) countFailure(address string) error {
	if d, ok := c.r.Context().Value(deferredFailureKey{}).(*DeferredFailure); ok {
		d.count = func() error { return c.failures.Take(address) }
		return nil
	}
	return c.failures.Take(address)
}
