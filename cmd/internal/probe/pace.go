package probe

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// A JWKS client downloads the keys for each token with a kid that it does not know. Once it has reached its
// limit, which is 30 a minute in the guide, it refuses valid tokens too. These values leave room for a second
// agent, and for the kids of a new version.
const (
	maxUnknownKIDs = 12
	paceWindow     = 61 * time.Second
)

// A downloadLog has the times of the requests that may make one service download its keys.
type downloadLog struct {
	probers int // that share it

	mu    sync.Mutex
	times []time.Time // oldest first; the last ones may be reserved for the future
}

// A pacer records the requests of one Prober in its service's log. It lasts as long as that Prober, so that
// the limit holds across rounds.
type pacer struct {
	service *downloadLog
	sent    []time.Time     // in the order of the calls
	known   map[string]bool // trusted kids that the service has accepted, which cause no download
}

// ShareLimits makes the probers of one address and host name share maxUnknownKIDs, because its paths
// usually have one JWKS client. It must be called before their first round.
func ShareLimits(probers ...*Prober) {
	type service struct{ address, host string }
	logs := map[service]*downloadLog{}
	for _, p := range probers {
		if p.url == nil {
			continue
		}
		s := service{p.address, p.url.Hostname()}
		if logs[s] == nil {
			logs[s] = new(downloadLog)
		}
		logs[s].probers++
		p.pacer.service = logs[s]
	}
}

// reserve records a request at the first time that the limit allows, and returns how long it must wait.
func (p *pacer) reserve() time.Duration {
	p.service.mu.Lock()
	defer p.service.mu.Unlock()
	delay := p.service.delay()
	p.add(time.Now().Add(delay))
	return delay
}

// delay returns how long the next request would have to wait.
func (p *pacer) delay() time.Duration {
	p.service.mu.Lock()
	defer p.service.mu.Unlock()
	return p.service.delay()
}

// delay requires l.mu.
func (l *downloadLog) delay() time.Duration {
	if len(l.times) < maxUnknownKIDs {
		return 0
	}
	return max(paceWindow-time.Since(l.times[len(l.times)-maxUnknownKIDs]), 0)
}

// record records a request that does not wait.
func (p *pacer) record() {
	p.service.mu.Lock()
	defer p.service.mu.Unlock()
	p.add(time.Now())
}

// add requires p.service.mu.
func (p *pacer) add(at time.Time) {
	isOld := func(t time.Time) bool { return time.Since(t) >= paceWindow }
	p.sent = append(slices.DeleteFunc(p.sent, isOld), at)
	p.service.times = append(slices.DeleteFunc(p.service.times, isOld), at)
	slices.SortFunc(p.service.times, time.Time.Compare)
}

// refund removes the last n requests, which have caused no download.
func (p *pacer) refund(n int) {
	p.service.mu.Lock()
	defer p.service.mu.Unlock()
	kept := max(len(p.sent)-n, 0)
	for _, at := range p.sent[kept:] {
		if i := slices.IndexFunc(p.service.times, at.Equal); i >= 0 {
			p.service.times = slices.Delete(p.service.times, i, i+1)
		}
	}
	p.sent = p.sent[:kept]
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// pace waits until the round may send one request with a kid that the service may not know, and records it.
func (r *round) pace(ctx context.Context) error {
	if delay := r.pacer.reserve(); delay > 0 {
		r.sleep(ctx, delay)
	}
	err := ctx.Err()
	if err == nil && r.hooks.BeforeUnknownKID != nil {
		err = r.hooks.BeforeUnknownKID(ctx)
	}
	if err != nil {
		r.pacer.refund(1)
	}
	return err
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
