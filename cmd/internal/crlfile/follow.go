package crlfile

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// firstDelay is the longest delay between a reported change and its download. It spreads the
// verifiers' requests, and lets the other nodes catch up.
const firstDelay = 250 * time.Millisecond

// maxDoublings limits that delay to about a minute for a server whose reports bring no new CRL.
const maxDoublings = 8

// firstBackoff is the longest delay before the first reconnect, and a busy node's longest Retry-After.
const firstBackoff = 5 * time.Second

// pollRetry is the longest delay before a failed first download is retried.
const pollRetry = 30 * time.Second

// installDelay is how long the other servers may delay the installation after one download is complete.
const installDelay = 500 * time.Millisecond

// A Follower downloads CRLs at an interval, and in between whenever a server reports a change.
type Follower struct {
	// Downloader must have a Cache. Install may change its Roots.
	*Downloader
	URLs []*url.URL
	// Every is the longest time between the starts of two polls, unless no download is complete by then.
	Every time.Duration
	// Timeout limits each download.
	Timeout time.Duration
	// Install merges the responses and saves the cache. It reports whether the installed CRLs changed.
	Install func([]*Response) bool

	downloads *sync.WaitGroup
}

// Run returns when ctx ends.
func (f Follower) Run(ctx context.Context) {
	f.downloads = new(sync.WaitGroup)
	defer f.downloads.Wait()
	var responses []*Response
	for ctx.Err() == nil {
		responses = f.runInterval(ctx, responses)
	}
}

// refresh starts downloads, and returns when all have ended, shortly after the first is complete, or
// when until ends. The others continue, because a slow server may have the newest CRL.
func (f Follower) refresh(ctx, until context.Context, responses []*Response) {
	until, wake := context.WithCancel(until)
	ctx, stop := context.WithTimeout(ctx, f.Timeout)
	wait := f.start(ctx, responses, func() { time.AfterFunc(installDelay, wake) })
	f.downloads.Go(func() {
		wait()
		stop()
		wake()
	})
	<-until.Done()
	for _, r := range responses {
		r.collect()
	}
}

// runInterval polls all servers, and follows them until the next poll is due. It takes over the running
// downloads of the previous interval.
func (f Follower) runInterval(ctx context.Context, previous []*Response) (responses []*Response) {
	interval, cancel := context.WithTimeout(ctx, f.Every-rand.N(f.Every/10+1))
	defer cancel()
	lookup, stop := context.WithTimeout(ctx, f.Timeout)
	responses = f.resolve(lookup, f.URLs)
	stop()
	for _, r := range responses {
		if i := slices.IndexFunc(previous, func(old *Response) bool { return old.late != nil && old.Source == r.Source }); i >= 0 {
			r.Err, r.late, previous[i].late = errLate, previous[i].late, nil
		}
	}
	f.refresh(ctx, ctx, responses)
	for ctx.Err() == nil {
		installed := f.Install(responses)
		for _, r := range responses {
			r.retried = r.retried && r.Err != nil
			if installed {
				r.reports = 0
			}
		}
		if !anyComplete(responses) && !slices.ContainsFunc(responses, f.hasETag) {
			// No server has ever sent CRLs. Poll again soon, which also resolves the names again.
			defer time.AfterFunc(pollRetry-rand.N(pollRetry/2), cancel).Stop()
		}
		changed := f.awaitAny(interval, responses)
		if interval.Err() != nil {
			break
		}
		f.refresh(ctx, interval, changed)
		if interval.Err() != nil && !anyComplete(changed) {
			break // the poll is due
		}
	}
	return responses
}

func (f Follower) hasETag(r *Response) bool { return f.Cache.listing(r.Source).ETag != "" }

func anyComplete(responses []*Response) bool {
	return slices.ContainsFunc(responses, func(r *Response) bool { return r.Err == nil })
}

// awaitAny returns the servers that report a change shortly after the first. The others may be
// silent, and must not hold up the download. It also returns when a late download has brought CRLs,
// and when ctx ends.
func (f Follower) awaitAny(ctx context.Context, responses []*Response) []*Response {
	changed := make([]*Response, len(responses))
	ctx, wake := context.WithCancel(ctx)
	defer wake()
	var waiting sync.WaitGroup
	healthy := anyComplete(responses)
	for i, r := range responses {
		waiting.Go(func() {
			if r.late != nil {
				select {
				case <-ctx.Done():
					return
				case got := <-r.late:
					if r.finish(got); len(r.CRLs) > 0 {
						wake()
						return
					}
				}
			}
			if r.retried && healthy {
				return // it may stall every download, which delays the other servers
			}
			s := f.server(r, wire.MaxHold+responseTimeout)
			defer s.client.CloseIdleConnections()
			if s.awaitChange(ctx, r.Err != nil) {
				r.retried, r.Err = r.Err != nil, nil
				changed[i] = r
				delay := firstDelay << min(r.reports, maxDoublings) // false reports must not cause a busy loop
				r.reports++
				time.AfterFunc(delay-rand.N(delay/2), wake)
			}
		})
	}
	<-ctx.Done()
	waiting.Wait()
	return slices.DeleteFunc(changed, func(r *Response) bool { return r == nil })
}

// awaitChange reports whether the server's CRLs change before ctx's deadline. It reconnects after a
// failure, but gives up on a server that does not wait, such as a cache or an older node.
func (s *server) awaitChange(ctx context.Context, failed bool) bool {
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
		began, wait := time.Now(), min(time.Until(deadline), wire.MaxHold).Truncate(time.Second)
		if etag == "" || wait <= 0 {
			return false
		}
		resp, err := s.request(ctx, http.MethodHead, s.url, http.Header{"Accept": {acceptIndex}, "Cache-Control": {"no-cache"},
			"If-None-Match": {etag}, "Prefer": {fmt.Sprintf("wait=%d; etag=%s", wait/time.Second, etag)}})
		if isAbsent(err) {
			return false
		} else if err != nil {
			failed = true
			continue
		}
		_ = resp.Body.Close() // it is empty
		if current := strings.TrimPrefix(resp.Header.Get("Etag"), "W/"); resp.StatusCode == http.StatusOK && current != "" && current != etag {
			return true
		}
		// A node releases the request when it stops, and does not wait until it has caught up again.
		early := time.Since(began) < wait*9/10
		if early && !failed && resp.Header.Get("Preference-Applied") == "" {
			return false
		}
		if failed = early; !failed {
			backoff = firstBackoff
		}
	}
}
