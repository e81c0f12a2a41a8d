package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// outdatedGrace is how long the confirmation of an outdated trust set may delay the next installation.
// Canceling it at once would close a connection whenever two changes follow each other.
const outdatedGrace = time.Second

// Run polls until ctx ends, and then returns nil. It logs errors and tries again.
// Install, Loaded and TestAlgorithm are called in the goroutine of Run. The client's own callbacks, such as
// Config.OnAnswer, are also called in another one.
func (f *Follower) Run(ctx context.Context) error {
	// The first report does not know the size of the fleet, whose handshakes it may have to wait for.
	ctx = context.WithValue(ctx, handshakeTimeoutKey{}, queuedHandshakeTimeout)
	loop := &followerLoop{Follower: f, updates: make(chan followerUpdate, 1)}
	for ctx.Err() == nil {
		loop.run(ctx)
	}
	return nil
}

// A followerLoop installs and confirms in one goroutine, and watches the trust set in another, so that
// a confirmation that waits at a busy cluster cannot delay a revocation.
type followerLoop struct {
	*Follower
	updates    chan followerUpdate // has the newest unhandled one; only watch sends
	lastDigest string              // of the last handled update, even if its installation has failed

	deferred <-chan time.Time // when to confirm a change that woke the whole fleet; nil = none is pending
	retry    <-chan time.Time // when to poll early after a failure; nil = nothing has failed
}

type followerUpdate struct {
	trustSetUpdate
	received time.Time
	current  context.Context // ends outdatedGrace after another trust set has arrived
}

// run returns when ctx ends or an early poll is due.
func (l *followerLoop) run(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	watcher.Go(func() { l.watch(ctx) })

	l.deferred, l.retry = nil, nil // the first poll replaces both
	var last followerUpdate
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.retry:
			return
		case last = <-l.updates:
			l.handle(ctx, last)
		case <-l.deferred:
			l.deferred = nil
			l.confirm(last.current)
			if l.next.IsZero() { // a proof is missing
				l.scheduleRetry()
			}
		}
	}
}

// watch sends updates until ctx ends.
func (l *followerLoop) watch(ctx context.Context) {
	var digest string
	current, outdate := ctx, context.CancelFunc(func() {})
	l.Client.watchTrustSet(ctx, l.Key, l.Every, func(u trustSetUpdate) {
		if u.err == nil && u.claims.Digest != digest {
			digest = u.claims.Digest
			time.AfterFunc(outdatedGrace, outdate)
			current, outdate = context.WithCancel(ctx)
		}
		select {
		case unhandled := <-l.updates:
			if u.err != nil { // a failed poll must not discard a change
				u.claims = unhandled.claims
			}
		default:
		}
		l.updates <- followerUpdate{u, time.Now(), current}
		if !u.polled {
			_ = wait(ctx, min(l.Client.quietPeriod(), l.every())) // watchTrustSet checks ctx
		}
	})
}

func (l *followerLoop) handle(ctx context.Context, u followerUpdate) {
	unchanged := u.err == nil && u.claims.Digest == l.lastDigest
	if unchanged && u.polled && time.Since(u.received) > outdatedGrace {
		return // an outage may have begun since this poll, so only the next one may repair the keys
	}
	l.retry = nil
	if u.err != nil {
		l.warn(ctx, fmt.Errorf("look at the trust set: %w", u.err))
		l.deferred = nil // the next successful poll confirms
	} else if u.polled {
		l.compareLoaded() // only now, because during an outage an operator may have removed a key by hand
	}
	if u.claims == nil {
		return
	}
	l.lastDigest = u.claims.Digest
	if err := l.use(ctx, u.claims); err != nil {
		l.warn(ctx, err)
		l.deferred = nil // a failed installation leaves nothing to confirm
		l.scheduleRetry()
		return
	}
	switch {
	case l.deferred != nil || u.err != nil: // the timer or the next poll confirms
	case u.polled:
		l.confirm(u.current)
	default:
		l.deferred = time.After(l.Client.quietPeriod() + rand.N(l.Client.confirmationWindow()))
	}
}

func (l *followerLoop) confirm(ctx context.Context) {
	if _, err := l.confirmIfDue(ctx); err != nil {
		l.warn(ctx, err)
		l.scheduleRetry()
	}
}

// scheduleRetry has no effect if the watcher polls earlier.
func (l *followerLoop) scheduleRetry() { l.retry = time.After(retryDelay()) }
