package probe

import (
	"context"
	"errors"
	"net"
	"time"
)

// A JWKS client downloads the keys for each token with a kid that it does not know. Once it has reached its
// limit, which is 30 a minute in the guide, it refuses valid tokens too. These values leave room for a second
// agent, and for the kids of a new version.
const (
	maxUnknownKIDs = 12
	paceWindow     = 61 * time.Second
)

// A pacer records the requests that may have made a service download its keys. It lasts as long as its
// Prober, so that the limit holds across rounds.
type pacer struct {
	sent  []time.Time     // oldest first
	known map[string]bool // trusted kids that the service has accepted, which cause no download
}

// delay returns how long the next request must wait.
func (p *pacer) delay() time.Duration {
	for len(p.sent) > 0 && time.Since(p.sent[0]) >= paceWindow {
		p.sent = p.sent[1:]
	}
	if len(p.sent) < maxUnknownKIDs {
		return 0
	}
	return paceWindow - time.Since(p.sent[len(p.sent)-maxUnknownKIDs])
}

func (p *pacer) record() { p.sent = append(p.sent, time.Now()) }

// refund removes the last n requests, which have caused no download.
func (p *pacer) refund(n int) { p.sent = p.sent[:max(len(p.sent)-n, 0)] }

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// pace waits until the round may send one request with a kid that the service may not know, and records it.
func (r *round) pace(ctx context.Context) error {
	if delay := r.pacer.delay(); delay > 0 {
		r.sleep(ctx, delay)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if r.hooks.BeforeUnknownKID != nil {
		if err := r.hooks.BeforeUnknownKID(ctx); err != nil {
			return err
		}
	}
	r.pacer.record()
	return nil
}

// paced returns a protocol for JWTs that stays within maxUnknownKIDs. It calls start once for each item,
// because that sends a forgery with the item's kid.
func (r *round) paced(start protocol) protocol {
	offers := map[*item]offer{}
	return func(_ context.Context, it *item) (offer, error) {
		return func(ctx context.Context) (v verdict, err error) {
			known, recorded := it.isControl && r.pacer.known[it.KID], 0
			reserve := func() error {
				if known {
					r.pacer.record()
				} else if err := r.pace(ctx); err != nil {
					return err
				}
				recorded++
				return nil
			}
			if offers[it] == nil {
				if err = reserve(); err == nil {
					offers[it], err = start(ctx, it)
				}
			}
			if err == nil {
				if err = reserve(); err == nil {
					v, err = offers[it](ctx)
				}
			}
			switch {
			case isDialError(err):
				r.pacer.refund(1)
			case errors.Is(err, errUnstable): // it has sent a second forgery
				r.pacer.record()
			case err == nil && v.isAcceptance():
				r.pacer.refund(recorded)
				r.pacer.known[it.KID] = it.isControl
			case known: // the service has lost its keys
				clear(r.pacer.known)
			}
			return v, err
		}, nil
	}
}
