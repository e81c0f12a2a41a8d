package crlfile

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFollowerBehindProxy(t *testing.T) {
	const publishAfter = 14 * time.Minute
	for name, tc := range map[string]struct {
		timeout     time.Duration // 0 = the proxy prevents waiting
		within      time.Duration
		wantWarning string
	}{
		"long timeout":  {50 * time.Second, time.Second, ""},
		"short timeout": {15 * time.Second, time.Second, "time out after 15s"},
		"no waiting":    {0, 5 * time.Minute, "does not wait"},
	} {
		runFleet(t, name, func(t *testing.T, f *fleet) {
			published, cancel := context.WithTimeout(t.Context(), publishAfter)
			defer cancel()
			before, after := f.node(1), f.node(2)
			d, urls := f.connect(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Prefer") != "" && tc.timeout > 0 && published.Err() == nil {
					limited, cancel := context.WithTimeout(r.Context(), tc.timeout)
					defer cancel()
					hold(published, t, r.WithContext(limited))
					if limited.Err() != nil {
						w.WriteHeader(http.StatusGatewayTimeout)
						return
					}
				}
				if tc.timeout > 0 {
					w.Header().Set("Preference-Applied", "wait")
				}
				if published.Err() == nil {
					before(w, r)
				} else {
					after(w, r)
				}
			})
			ctx, stop := context.WithTimeout(t.Context(), publishAfter+tc.within+time.Second)
			defer stop()
			var warnings []string
			Follower{Downloader: d, URLs: urls, Every: 5 * time.Minute, Timeout: 10 * time.Second,
				Warn: func(text string) { warnings = append(warnings, text) },
				Install: func(responses []*Response) bool {
					f.install(d, responses)
					return false
				}}.Run(ctx)
			if !bytes.Equal(f.installed[0], f.versions[2]) {
				t.Errorf("the new CRL is not installed after %v", tc.within)
			}
			if len(warnings) > 1 {
				t.Errorf("got %d warnings, want at most one", len(warnings))
			}
			checkText(t, "warnings", strings.Join(warnings, "\n"), tc.wantWarning)
		})
	}
}

// A restarted node serves its CRLs before it has heard from a quorum, and does not wait until then.
func TestFollowerWaitsAgainAtRestartedNode(t *testing.T) {
	const (
		every   = 5 * time.Minute
		startup = 10 * time.Second
	)
	for name, restartsAfter := range map[string][]time.Duration{
		"before the first download": {0},
		"twice between two polls":   {0, 2 * time.Minute},
	} {
		runFleet(t, name, func(t *testing.T, f *fleet) {
			began := time.Now()
			publishAfter := restartsAfter[len(restartsAfter)-1] + time.Minute
			published, cancel := context.WithTimeout(t.Context(), publishAfter)
			defer cancel()
			before, after := f.node(1), f.node(2)
			starting := func() bool {
				return slices.ContainsFunc(restartsAfter, func(restart time.Duration) bool {
					uptime := time.Since(began) - restart
					return uptime >= 0 && uptime < startup
				})
			}
			d, urls := f.connect(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Prefer") != "" && !starting() {
					held, release := context.WithCancel(published)
					defer release()
					for _, restart := range restartsAfter {
						if remaining := restart - time.Since(began); remaining > 0 {
							defer time.AfterFunc(remaining, release).Stop()
						}
					}
					hold(held, t, r)
					if !starting() {
						w.Header().Set("Preference-Applied", "wait")
					}
				}
				if published.Err() == nil {
					before(w, r)
				} else {
					after(w, r)
				}
			})
			ctx, stop := context.WithTimeout(t.Context(), publishAfter+time.Second)
			defer stop()
			Follower{Downloader: d, URLs: urls, Every: every, Timeout: 10 * time.Second,
				Warn: func(text string) { t.Errorf("unexpected warning: %s", text) },
				Install: func(responses []*Response) bool {
					f.install(d, responses)
					return false
				}}.Run(ctx)
			if !bytes.Equal(f.installed[0], f.versions[2]) {
				t.Error("the new CRL is not installed after a second")
			}
		})
	}
}
