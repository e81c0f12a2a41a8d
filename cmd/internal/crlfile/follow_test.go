package crlfile

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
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
		"node":                    {nil, time.Second, 30},
		"does not wait":           {status(304), time.Minute, 30},
		"fails":                   {status(503), time.Minute, 70},
		"restarts":                {nil, time.Second, 35},
		"other node falls silent": {nil, time.Second, 30},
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
	case <-time.After(time.Duration(seconds) * time.Second):
	}
}
