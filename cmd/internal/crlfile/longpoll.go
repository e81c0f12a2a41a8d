package crlfile

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// maxWait stays below the timeouts of 50 and 60 s that many proxies have.
	maxWait = 45 * time.Second
	// minProxyTimeout is how long a request must last before its failure can be a proxy's timeout.
	minProxyTimeout = 4 * time.Second
	// startupGrace is how long a server may respond without waiting before it counts as one that never
	// waits. A restarted node does not wait until it has heard from a quorum.
	startupGrace = 30 * time.Second
)

// A longPoll is what a Follower has learned about waiting at one server. One goroutine uses it at a time.
type longPoll struct {
	maxWait         time.Duration
	lastCutOff      time.Duration // how long the last failed request lasted
	notWaitingSince time.Time     // zero if the last request waited or failed
	warn            func(string)  // nil after the first warning
}

func (f Follower) newLongPoll(source string) *longPoll {
	poll := &longPoll{maxWait: maxWait}
	if f.Warn != nil {
		poll.warn = func(text string) { f.Warn(source + ": " + text) }
	}
	return poll
}

// noteCutOff records a request that failed after some time, and reports whether a proxy's timeout is
// the cause. It takes two failures after the same time, because a node's crash also ends a request.
func (p *longPoll) noteCutOff(err error, after time.Duration) bool {
	if after < minProxyTimeout || os.IsTimeout(err) { // our own timeout means that the server is unreachable
		return false
	}
	repeated := (after - p.lastCutOff).Abs() < time.Second
	p.lastCutOff = after
	if repeated {
		p.maxWait = min(p.maxWait, (after * 3 / 4).Truncate(time.Second))
		p.warnOnce(fmt.Sprintf("requests time out after %v, so they now wait %v for a change: raise the proxy's timeout to 70s", after.Round(time.Second), p.maxWait))
	}
	return repeated
}

// noteNotWaiting records a response for which the server did not wait, and reports whether that has
// lasted too long for a restart to be the cause.
func (p *longPoll) noteNotWaiting() bool {
	if p.notWaitingSince.IsZero() {
		p.notWaitingSince = time.Now()
	}
	return time.Since(p.notWaitingSince) >= startupGrace
}

func (p *longPoll) warnOnce(text string) {
	if p.warn != nil {
		p.warn(text)
		p.warn = nil
	}
}

// awaitChange reports whether the server's CRLs change before ctx's deadline. It reconnects after a
// failure, but gives up on a server that never waits, such as a cache.
func (s *server) awaitChange(ctx context.Context, failed bool, poll *longPoll) bool {
	etag := strings.TrimPrefix(s.cache.listing(s.source).ETag, "W/")
	if etag == "" && failed {
		etag = `"none"` // nothing is cached, so the server reports a change as soon as it is up
	}
	deadline, _ := ctx.Deadline()
	for backoff := firstBackoff; ; {
		if failed {
			select {
			case <-ctx.Done():
				return false
			case <-time.After(backoff - rand.N(backoff/2)):
				backoff = min(2*backoff, wire.MaxHold)
			}
		}
		began, wait := time.Now(), min(time.Until(deadline), poll.maxWait).Truncate(time.Second)
		if etag == "" || wait <= 0 {
			return false
		}
		resp, err := s.request(ctx, http.MethodHead, s.url, http.Header{"Accept": {acceptIndex}, "Cache-Control": {"no-cache"},
			"If-None-Match": {etag}, "Prefer": {fmt.Sprintf("wait=%d; etag=%s", wait/time.Second, etag)}})
		if isAbsent(err) {
			return false
		} else if err != nil {
			poll.notWaitingSince = time.Time{}
			failed = ctx.Err() != nil || !poll.noteCutOff(err, time.Since(began))
			continue
		}
		_ = resp.Body.Close() // it is empty
		// A node releases the request when it stops, and does not wait until it has caught up again.
		early := time.Since(began) < wait*9/10
		waited := !early || resp.Header.Get("Preference-Applied") != ""
		if waited {
			poll.notWaitingSince = time.Time{}
		}
		if current := strings.TrimPrefix(resp.Header.Get("Etag"), "W/"); resp.StatusCode == http.StatusOK && current != "" && current != etag {
			return true
		}
		if !waited && poll.noteNotWaiting() && !failed {
			poll.warnOnce("the server does not wait for changes, so a new CRL can take until the next poll")
			return false
		}
		if !waited {
			s.client.CloseIdleConnections() // the node may have too many connections to wait
		}
		if failed = early; !failed {
			backoff = firstBackoff
			if wait > poll.lastCutOff {
				poll.lastCutOff = 0
			}
		}
	}
}
