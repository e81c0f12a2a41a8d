package crlfile

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"time"
)

func TestFollower(t *testing.T) {
	const publishAfter, runFor = 90 * time.Second, 10 * time.Minute
	for name, tc := range map[string]struct {
		onWait      http.HandlerFunc // nil = wait like a node
		within      time.Duration
		maxRequests int
	}{
		"node":                    {nil, time.Second, 40},
		"does not wait":           {status(304), time.Minute, 30},
		"fails":                   {status(503), time.Minute, 70},
		"restarts":                {nil, time.Second, 45},
		"other node falls silent": {nil, time.Second, 40},
		"dead connection":         {stall, time.Minute, 30},
		"cache": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Etag", "W/"+r.Header.Get("If-None-Match"))
		}, time.Minute, 30},
		"false changes": {func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Etag", `"new"`) }, time.Minute, 220},
	} {
		runFleet(t, name, func(t *testing.T, f *fleet) {
			published, cancel := context.WithTimeout(t.Context(), publishAfter)
			defer cancel()
			restart := time.Now().Add(publishAfter - 40*time.Second)
			before, after := f.node(1), f.node(2)
			silence := time.Now().Add(publishAfter - 10*time.Second)
			other := func(w http.ResponseWriter, r *http.Request) {
				if name == "other node falls silent" && time.Now().Before(silence) && r.Header.Get("Prefer") == "" {
					before(w, r)
				} else {
					stall(w, r)
				}
			}
			d, urls := f.connect(other, func(w http.ResponseWriter, r *http.Request) {
				f.count("request")
				if down := time.Since(restart); name == "restarts" && down > 0 && down < 15*time.Second {
					status(503)(w, r)
					return
				}
				if r.Header.Get("Prefer") != "" {
					if tc.onWait != nil {
						tc.onWait(w, r)
						return
					}
					hold(published, t, r)
				}
				if published.Err() == nil {
					before(w, r)
				} else {
					after(w, r)
				}
			})
			ctx, stop := context.WithTimeout(t.Context(), runFor)
			defer stop()
			began, delay := time.Now(), runFor
			Follower{Downloader: d, URLs: urls, Every: time.Minute, Timeout: 10 * time.Second, Install: func(responses []*Response) bool {
				f.install(d, responses)
				changed := delay == runFor && bytes.Equal(f.installed[0], f.versions[2])
				if changed {
					delay = time.Since(began) - publishAfter
				}
				return changed
			}}.Run(ctx)
			if delay > tc.within || f.sent["request"] > tc.maxRequests {
				t.Errorf("installed after %v with %d requests, want at most %v and %d", delay, f.sent["request"], tc.within, tc.maxRequests)
			}
		})
	}
}

// hold waits as long as r prefers, or until the new CRL is published.
func hold(published context.Context, t *testing.T, r *http.Request) {
	var seconds int
	var etag string
	if _, err := fmt.Sscanf(r.Header.Get("Prefer"), "wait=%d; etag=%s", &seconds, &etag); err != nil || seconds > 60 || etag != r.Header.Get("If-None-Match") {
		t.Errorf("request header = %v", r.Header)
	}
	if published.Err() != nil {
		published = r.Context()
	}
	select {
	case <-published.Done():
	case <-r.Context().Done():
	case <-time.After(time.Duration(seconds) * time.Second):
	}
}

func TestFollowerDelayAfterFailures(t *testing.T) {
	const publishAfter = 20 * time.Minute
	for name, tc := range map[string]struct {
		busyFor      time.Duration // the node refuses downloads after the change
		falseReports bool          // from a second server
		within       time.Duration
	}{
		"only node is busy":                {busyFor: 15 * time.Second, within: 45 * time.Second},
		"other node reports false changes": {falseReports: true, within: time.Second},
	} {
		runFleet(t, name, func(t *testing.T, f *fleet) {
			published, cancel := context.WithTimeout(t.Context(), publishAfter)
			defer cancel()
			publishedAt, _ := published.Deadline()
			before, after := f.node(1), f.node(2)
			servers := []http.HandlerFunc{func(w http.ResponseWriter, r *http.Request) {
				waits := r.Header.Get("Prefer") != ""
				if waits && published.Err() == nil {
					hold(published, t, r)
				}
				switch {
				case published.Err() == nil:
					before(w, r)
				case !waits && time.Since(publishedAt) < tc.busyFor:
					status(503)(w, r)
				default:
					after(w, r)
				}
			}}
			if tc.falseReports {
				servers = append(servers, func(w http.ResponseWriter, r *http.Request) {
					if r.Header.Get("Prefer") == "" {
						before(w, r)
					} else {
						w.Header().Set("Etag", `"new"`)
					}
				})
			}
			d, urls := f.connect(servers...)
			ctx, stop := context.WithDeadline(t.Context(), publishedAt.Add(tc.within))
			defer stop()
			Follower{Downloader: d, URLs: urls, Every: time.Hour, Timeout: 10 * time.Second, Install: func(responses []*Response) bool {
				if anyComplete(responses) {
					f.install(d, responses)
				}
				return false
			}}.Run(ctx)
			if !bytes.Equal(f.installed[0], f.versions[2]) {
				t.Errorf("the new CRL is not installed after %v", tc.within)
			}
		})
	}
}

func TestFollowerInstallsBeforeNextPoll(t *testing.T) {
	runFleet(t, "other node stalls", func(t *testing.T, f *fleet) {
		const every = 8 * time.Second // ends before the stalled download times out
		published, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		before, after := f.node(1), f.node(2)
		node := func(download http.HandlerFunc) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Header.Get("Prefer") != "":
					hold(published, t, r)
					after(w, r)
				case published.Err() == nil:
					before(w, r)
				default:
					download(w, r)
				}
			}
		}
		d, urls := f.connect(node(stall), node(after))
		ctx, stop := context.WithTimeout(t.Context(), every+time.Second)
		defer stop()
		Follower{Downloader: d, URLs: urls, Every: every, Timeout: time.Minute, Install: func(responses []*Response) bool {
			f.install(d, responses)
			return false
		}}.Run(ctx)
		if !bytes.Equal(f.installed[0], f.versions[2]) {
			t.Error("the downloaded CRL is not installed")
		}
	})
}

func TestFollowerRetriesFirstDownload(t *testing.T) {
	for name, tc := range map[string]struct {
		status    int
		otherNode bool
	}{
		"only node is unavailable": {503, false},
		"proxy has no route yet":   {404, false},
		"other node is outdated":   {503, true},
	} {
		runFleet(t, name, func(t *testing.T, f *fleet) {
			up, node := time.Now().Add(15*time.Second), f.node(2)
			servers := []http.HandlerFunc{func(w http.ResponseWriter, r *http.Request) {
				if f.count("request"); time.Now().Before(up) {
					status(tc.status)(w, r)
				} else {
					node(w, r)
				}
			}}
			if tc.otherNode {
				servers = append(servers, f.node(1))
			}
			d, urls := f.connect(servers...)
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			Follower{Downloader: d, URLs: urls, Every: time.Hour, Timeout: 10 * time.Second, Install: func(responses []*Response) bool {
				if anyComplete(responses) {
					f.install(d, responses)
				}
				return false
			}}.Run(ctx)
			if current := len(f.installed) > 0 && bytes.Equal(f.installed[0], f.versions[2]); !current || f.sent["request"] > 20 {
				t.Errorf("installed the late node's CRL: %v, with %d requests; want true, with at most 20", current, f.sent["request"])
			}
		})
	}
}

func TestFollowerDoesNotWaitForSlowServer(t *testing.T) {
	runFleet(t, "silent during a poll", func(t *testing.T, f *fleet) {
		published, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		before, after := f.node(1), f.node(2)
		d, urls := f.connect(stall, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Prefer") != "" {
				hold(published, t, r)
			}
			if published.Err() == nil {
				before(w, r)
			} else {
				after(w, r)
			}
		})
		f.followFor(3*time.Second, d, urls, 2)
	})
	runFleet(t, "newest CRL takes several intervals", func(_ *testing.T, f *fleet) {
		slow := f.node(2)
		d, urls := f.connect(f.node(1), func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(12 * time.Second)
			slow(w, r)
		})
		f.followFor(26*time.Second, d, urls, 2)
	})
}

func (f *fleet) followFor(limit time.Duration, d *Downloader, urls []*url.URL, wantNumber int) {
	f.t.Helper()
	ctx, stop := context.WithTimeout(f.t.Context(), limit)
	defer stop()
	Follower{Downloader: d, URLs: urls, Every: 10 * time.Second, Timeout: time.Minute, Install: func(responses []*Response) bool {
		f.install(d, responses)
		return false
	}}.Run(ctx)
	if len(f.installed) == 0 || !bytes.Equal(f.installed[0], f.versions[wantNumber]) {
		f.t.Errorf("CRL %d is not installed after %v", wantNumber, limit)
	}
}
