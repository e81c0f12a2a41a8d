package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestReportStaysAtSlowNode(t *testing.T) {
	for name, tt := range map[string]struct {
		fleet int
		delay time.Duration
		moves bool
	}{
		"large fleet, slow node":   {10_000, time.Minute, false},
		"large fleet, frozen node": {10_000, time.Hour, true},
		"small fleet, frozen node": {3, 11 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int64
				handle := func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body) // lets the server notice a closed connection
					if requests.Add(1) != 2 || wait(r.Context(), tt.delay) == nil {
						answer(w, 1, 1, wire.Confirmed{Expect: tt.fleet})
					}
				}
				first, second := startNode(t, handle), startNode(t, handle)
				c := newClient(t, Config{Addrs: []string{first.URL, second.URL}, Timeout: defaultTimeout, AttemptTimeout: defaultAttempt})
				c.trips.markVerifier()
				for range 2 { // the first response has the fleet's size
					if _, err := c.ConfirmTrustSet(t.Context(), "edge", wire.ConfirmTrustSet{}); err != nil {
						t.Fatal(err)
					}
				}
				if moved := len(second.requests()) > 0; moved != tt.moves {
					t.Errorf("sent to a second node = %t, want %t", moved, tt.moves)
				}
			})
		})
	}
}

func TestReportWaitsForRetryAfter(t *testing.T) {
	for busyFor, succeeds := range map[time.Duration]bool{12 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			free := time.Now().Add(busyFor)
			busy := startNode(t, func(w http.ResponseWriter, _ *http.Request) {
				if time.Now().Before(free) {
					w.Header().Set("Retry-After", "11")
					refuse(w, wire.Busy)
					return
				}
				answer(w, 1, 1, wire.Confirmed{})
			})
			other := startNode(t, refusing(wire.Busy))
			c := newClient(t, Config{Addrs: []string{busy.URL, other.URL}, Timeout: defaultTimeout})
			_, err := c.ConfirmTrustSet(t.Context(), "edge", wire.ConfirmTrustSet{})
			_, unavailable := errors.AsType[*Unavailable](err)
			if (err == nil) != succeeds || unavailable == succeeds {
				t.Errorf("busy for %v: error = %v", busyFor, err)
			}
			if n, m := len(busy.requests()), len(other.requests()); n != 3 || m != 0 {
				t.Errorf("busy for %v: the nodes got %d and %d requests, want 3 and 0", busyFor, n, m)
			}
		})
	}
}

func TestWaitingReportDoesNotDelayInstallation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t)
		cluster.public = startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if !holdUntilChanged(w, r, cluster.etag) {
				w.Header().Set("ETag", cluster.etag())
				cluster.locked(cluster.publish)(w, r)
			}
		})
		cluster.api = startNode(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		f, _ := cluster.follow(t)
		f.Client.cfg.Timeout = time.Minute
		f.Client.fleetSize.Store(10_000)
		var installed atomic.Pointer[[]byte]
		f.Install = func(_ context.Context, _ *KeySet, jwks []byte) error {
			installed.Store(&jwks)
			return nil
		}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx) }()
		defer func() { stop(); <-done }()
		for n := range 3 {
			time.Sleep(25 * time.Second)
			cluster.rotate(p256(t))
			time.Sleep(2 * outdatedGrace)
			if !bytes.Equal(*installed.Load(), cluster.jwks) {
				t.Fatalf("change %d was not installed", n)
			}
		}
	})
}

func TestReportLeavesNodeThatStaysBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := startNode(t, refusing(wire.Busy))
		healthy := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.Confirmed{}) })
		c := newClient(t, Config{Addrs: []string{busy.URL, healthy.URL}, Timeout: defaultTimeout})
		if _, err := c.ConfirmTrustSet(t.Context(), "edge", wire.ConfirmTrustSet{}); err != nil || len(busy.requests()) != busyRetries {
			t.Errorf("error = %v after %d refusals", err, len(busy.requests()))
		}
	})
}

func TestFleetWaitsForLateLongPoll(t *testing.T) {
	for name, tt := range map[string]struct {
		fleet    int64
		changed  bool
		late     time.Duration
		abandons bool
	}{
		"small fleet":              {3, true, 4 * time.Second, true},
		"large fleet, queued":      {10_000, false, 8 * time.Second, false},
		"large fleet, frozen node": {10_000, false, 10 * time.Second, true},
		"large fleet, confirming":  {10_000, true, 20 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newFakeCluster(t)
				var abandoned atomic.Bool
				cluster.public = startNode(t, func(w http.ResponseWriter, r *http.Request) {
					if !holdUntilChanged(w, r, cluster.etag) {
						w.Header().Set("ETag", cluster.etag())
						cluster.locked(cluster.publish)(w, r)
					} else if wait(r.Context(), tt.late) != nil {
						abandoned.Store(true)
					}
				})
				f, _ := cluster.follow(t)
				f.Client.cfg.AttemptTimeout = defaultAttempt
				f.Client.fleetSize.Store(tt.fleet)
				go f.Client.WatchTrustSet(t.Context(), "ci", defaultLook, func(*wire.TrustSetClaims, error) {})
				time.Sleep(time.Second)
				if tt.changed {
					cluster.rotate(p256(t))
				}
				time.Sleep(time.Minute)
				if got := abandoned.Load(); got != tt.abandons {
					t.Errorf("abandoned a long poll = %t, want %t", got, tt.abandons)
				}
			})
		})
	}
}

func TestPollWaitsForBacklogOnlyOnce(t *testing.T) {
	const backlog = 20 * time.Second
	for name, closeAfter := range map[string]time.Duration{
		"attempt times out":                   time.Hour,
		"connection fails after the backlog":  backlog + time.Second,
		"connection fails during the backlog": backlog - time.Second,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newFakeCluster(t)
				failing := startNode(t, func(_ http.ResponseWriter, r *http.Request) {
					_ = wait(r.Context(), closeAfter)
					panic(http.ErrAbortHandler)
				})
				frozen := startNode(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
				healthy := startNode(t, func(w http.ResponseWriter, r *http.Request) {
					if wait(r.Context(), 2*time.Second) == nil {
						cluster.locked(cluster.publish)(w, r)
					}
				})
				c := newClient(t, Config{
					Addrs:          []string{cluster.api.URL},
					Public:         []string{failing.URL, frozen.URL, healthy.URL},
					CA:             cluster.statusCA.pool(),
					Timeout:        defaultTimeout,
					AttemptTimeout: defaultAttempt,
				})
				c.trips.markVerifier()
				if _, _, err := c.TrustSet(t.Context(), "ci", func(cl *call) { cl.backlog = backlog }); err != nil {
					t.Errorf("the poll did not reach the healthy node: %v", err)
				}
			})
		})
	}
}
