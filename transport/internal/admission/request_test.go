package admission

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func newTestGate(ctx context.Context, connections int) *Gate {
	return NewGate(ctx, connections, func(w http.ResponseWriter, _ Class) { w.WriteHeader(http.StatusServiceUnavailable) })
}

func request(g *Gate, class Class, body io.Reader, h http.HandlerFunc) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	g.Serve(w, httptest.NewRequest(http.MethodPost, "/", body), new(Conn), class, h)
	return w
}

func noContent(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }

func TestRequestsQueueUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t.Context(), 100)
		var served, refused atomic.Int64
		var wg sync.WaitGroup
		for range 4 * processorSlots() {
			wg.Go(func() {
				w := request(g, Class{}, nil, func(http.ResponseWriter, *http.Request) { served.Add(1); time.Sleep(QueueTimeout * 2 / 5) })
				if w.Code == http.StatusServiceUnavailable {
					refused.Add(1)
				}
			})
		}
		wg.Wait()
		if n := int64(processorSlots()); served.Load() != 3*n || refused.Load() != n {
			t.Errorf("%d served and %d refused, want %d and %d", served.Load(), refused.Load(), 3*n, n)
		}
	})
}

type stalledReader struct{}

func (stalledReader) Read([]byte) (int, error) { time.Sleep(time.Hour); return 0, io.EOF }

func TestWaitingHoldsNoSlot(t *testing.T) {
	readBody := func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }
	for name, stall := range map[string]func(*Gate){
		"slow body": func(g *Gate) { request(g, Class{}, stalledReader{}, readBody) },
		"slow oversized body": func(g *Gate) {
			request(g, Class{}, io.MultiReader(strings.NewReader(strings.Repeat("x", 2*maxBody)), stalledReader{}), readBody)
		},
		"slow response": func(g *Gate) {
			request(g, Class{}, nil, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.Copy(w, stalledReader{}) })
		},
		"context": func(g *Gate) {
			request(g, Class{}, nil, func(_ http.ResponseWriter, r *http.Request) {
				select {
				case <-r.Context().Done():
				case <-time.After(time.Hour):
				}
			})
		},
		"long poll": func(g *Gate) {
			request(g, Class{}, nil, func(_ http.ResponseWriter, r *http.Request) { _, _ = LongPoll(r.Context(), nil, time.Hour) })
		},
		"panic": func(g *Gate) {
			defer func() { _ = recover() }()
			request(g, Class{}, nil, func(http.ResponseWriter, *http.Request) { panic("test") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newTestGate(t.Context(), 10_000)
				var wg sync.WaitGroup
				defer wg.Wait()
				for range 2 * processorSlots() {
					wg.Go(func() { stall(g) })
				}
				synctest.Wait()
				if w := request(g, Class{}, nil, noContent); w.Code != http.StatusNoContent {
					t.Errorf("status %d", w.Code)
				}
			})
		})
	}
}

func TestBlockingHandlersLeaseTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, slots := newTestGate(t.Context(), 100), int64(blockingSlots+processorSlots())
		var started atomic.Int64
		var wg sync.WaitGroup
		defer wg.Wait()
		for range 3 * slots {
			wg.Go(func() {
				request(g, Class{Blocking: true}, nil, func(_ http.ResponseWriter, r *http.Request) {
					started.Add(1)
					ctx, cancel := context.WithTimeout(r.Context(), time.Hour)
					defer cancel()
					<-ctx.Done()
				})
			})
		}
		for want := slots; want <= 3*slots; want += slots {
			if synctest.Wait(); started.Load() != want {
				t.Errorf("%d handlers have started, want %d", started.Load(), want)
			}
			time.Sleep(blockingLease)
		}
	})
}

func TestLongRequestsLeaveConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		g := newTestGate(ctx, 20)
		var polls, downloads, refused atomic.Int64
		for range 20 {
			go request(g, Class{}, nil, func(_ http.ResponseWriter, r *http.Request) {
				if waited, _ := LongPoll(r.Context(), nil, time.Hour); waited {
					polls.Add(1)
				}
			})
			synctest.Wait()
		}
		for range 5 {
			go func() {
				w := request(g, Class{}, nil, func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Length", "1000000")
					w.Header().Set("Cache-Control", "max-age=60")
					if _, err := w.Write([]byte("x")); err != nil {
						panic(http.ErrAbortHandler)
					}
					downloads.Add(1)
					<-ctx.Done()
				})
				if w.Code == http.StatusServiceUnavailable && len(w.Header()) == 0 && w.Body.Len() == 0 {
					refused.Add(1)
				}
			}()
			synctest.Wait()
		}
		stop()
		synctest.Wait()
		if polls.Load() != 15 || downloads.Load() != 3 || refused.Load() != 2 || g.occupied.Load() != 0 {
			t.Errorf("%d long polls, %d downloads, %d refusals, %d left; want 15, 3, 2, 0", polls.Load(), downloads.Load(), refused.Load(), g.occupied.Load())
		}
	})
}

func TestOneConnectionCannotReachTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, shared := newTestGate(t.Context(), 20), new(Conn)
		var wg sync.WaitGroup
		defer wg.Wait()
		var polls atomic.Int64
		poll := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if waited, _ := LongPoll(r.Context(), nil, time.Hour); waited {
				polls.Add(1)
			}
		})
		for range 50 {
			wg.Go(func() {
				g.Serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), shared, Class{}, poll)
			})
			synctest.Wait()
		}
		request(g, Class{}, nil, poll)
		if wg.Wait(); polls.Load() != 1+15+1 {
			t.Errorf("%d long polls, want 16 on the shared connection and one on the other", polls.Load())
		}
	})
}

func TestLargeBodiesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, large := newTestGate(t.Context(), 20), strings.Repeat("x", smallBody+1)
		expect := func(body string, want int) {
			t.Helper()
			if w := request(g, Class{}, strings.NewReader(body), noContent); w.Code != want {
				t.Errorf("%d bytes: status %d, want %d", len(body), w.Code, want)
			}
		}
		var wg sync.WaitGroup
		for range maxLargeBodies {
			wg.Go(func() { request(g, Class{}, io.MultiReader(strings.NewReader(large), stalledReader{}), noContent) })
		}
		synctest.Wait()
		expect(large, http.StatusServiceUnavailable)
		expect(large[1:], http.StatusNoContent)
		wg.Wait()
		expect(large, http.StatusNoContent)
	})
}
