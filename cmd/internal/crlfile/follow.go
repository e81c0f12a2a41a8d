package crlfile

import (
	"context"
	"math/rand/v2"
	"net/url"
	"slices"
	"sync"
	"time"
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
	// Warn is called at most once for each server at which waiting for a change does not work. It may be nil.
	Warn func(string)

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
		r.poll = f.newLongPoll(r.Source)
		if i := slices.IndexFunc(previous, func(old *Response) bool { return old.Source == r.Source }); i >= 0 {
			*r.poll = *previous[i].poll
		}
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
			s := f.server(r, maxWait+responseTimeout)
			defer s.client.CloseIdleConnections()
			if s.awaitChange(ctx, r.Err != nil, r.poll) {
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
