package transport

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

const slowID = "019b8a2e-7c00-7abc-8def-0123456789ab"

func newTestSlowLog() (*SlowLog, *strings.Builder) {
	out := new(strings.Builder)
	return NewSlowLog(slog.New(slog.NewTextHandler(out, nil))), out
}

func spend(ctx context.Context, step requesttime.Step, d time.Duration) {
	defer requesttime.Begin(ctx, step).End()
	time.Sleep(d)
}

type slowReader struct{}

func (slowReader) Read([]byte) (int, error) {
	time.Sleep(5 * time.Second)
	return 0, io.EOF
}

func TestSlowRequestLine(t *testing.T) {
	forward := func(response http.Header, maxWait time.Duration) http.HandlerFunc {
		return func(_ http.ResponseWriter, r *http.Request) {
			spend(r.Context(), requesttime.OtherNode, 5*time.Second)
			NoteRelayed(r.Context(), response, maxWait)
		}
	}
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		want    string // "" = no line
	}{
		"steps": {func(w http.ResponseWriter, r *http.Request) {
			timer := requesttime.From(r.Context())
			timer.SetRoute("POST /v1/keys/{name}/sign")
			timer.SetAuthenticated()
			for step := requesttime.Excluded; step <= requesttime.Other; step++ {
				spend(r.Context(), step, time.Duration(step)*time.Second)
			}
			w.WriteHeader(http.StatusServiceUnavailable)
		}, "request_id=" + slowID + ` route="POST /v1/keys/{name}/sign" status=503 took=28s queue=6s keystore=1s journal=2s commit=4s read_point=3s other_node=5s rest=7s` + "\n"},
		"one second": {func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) }, ""},
		"slow body":  {func(_ http.ResponseWriter, r *http.Request) { _, _ = io.ReadAll(r.Body) }, ""},
		"download": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.Copy(w, slowReader{})
		}, ""},
		"stream": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("first event"))
			time.Sleep(time.Minute)
		}, ""},
		"tunnel": {func(w http.ResponseWriter, _ *http.Request) {
			_, _, _ = http.NewResponseController(w).Hijack()
			time.Sleep(time.Minute)
		}, ""},
		"long poll": {func(_ http.ResponseWriter, r *http.Request) {
			if waited, err := admission.LongPoll(r.Context(), nil, time.Minute); !waited || err != nil {
				panic("the long poll did not wait")
			}
		}, ""},
		"slow after progress": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusProcessing)
			time.Sleep(2 * time.Second)
		}, "status=200 took=2s"},
		"forwarded wait":                 {forward(http.Header{headerWaited: {"4500"}}, time.Minute), ""},
		"forwarded wait, released node":  {forward(http.Header{}, time.Minute), ""},
		"forwarded to a slow node":       {forward(http.Header{headerWaited: {"1000"}}, time.Minute), "other_node=4s"},
		"forwarded without any response": {forward(nil, 0), "other_node=5s"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				slow, out := newTestSlowLog()
				r := httptest.NewRequest(http.MethodPost, "/", slowReader{})
				r.Header.Set(wire.HeaderRequestID, strings.ToUpper(slowID))
				h := http.Handler(c.handler)
				if name == "long poll" {
					h = LimitAnonymous(h)
				}
				slow.handler(h).ServeHTTP(httptest.NewRecorder(), r)
				if got := out.String(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
					t.Errorf("logged %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestSlowRequestOfClientThatLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, out := newTestSlowLog()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/secret?secret", nil)
		r.Header.Set(wire.HeaderRequestID, "secret")
		w := httptest.NewRecorder()
		slow.handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })).ServeHTTP(w, r)

		line, id := out.String(), w.Header().Get(wire.HeaderRequestID)
		if !strings.Contains(line, "client_gone=true") || strings.Contains(line, "secret") {
			t.Errorf("logged %q", line)
		}
		if validRequestID(id) == "" || !strings.Contains(line, id) {
			t.Errorf("the response has the ID %q, and the line is %q", id, line)
		}
	})
}

func TestSlowLogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, out := newTestSlowLog()
		send := func(n int, authenticated bool) string {
			out.Reset()
			h := slow.handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if authenticated {
					requesttime.From(r.Context()).SetAuthenticated()
				}
				time.Sleep(1100 * time.Millisecond)
			}))
			var wg sync.WaitGroup
			for range n {
				wg.Go(func() { h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)) })
			}
			wg.Wait()
			return out.String()
		}
		logged := map[bool]string{}
		for _, authenticated := range []bool{false, true} {
			logged[authenticated] = send(100, authenticated)
			if got := strings.Count(logged[authenticated], "\n"); got != slowLogBurst {
				t.Errorf("authenticated=%t: got %d lines, want %d", authenticated, got, slowLogBurst)
			}
		}
		time.Sleep(time.Minute)
		for _, authenticated := range []bool{false, true} {
			// A line of the burst may already have counted the requests that ended beside it.
			all := logged[authenticated] + send(2, authenticated)
			if got := sumOfSuppressed(all); got != 90 {
				t.Errorf("authenticated=%t: the lines count %d suppressed requests, want 90: %q", authenticated, got, all)
			}
		}
	})
}

func sumOfSuppressed(log string) (sum int) {
	for field := range strings.FieldsSeq(log) {
		if value, found := strings.CutPrefix(field, "suppressed="); found {
			n, _ := strconv.Atoi(value) // 0 makes the sum wrong
			sum += n
		}
	}
	return sum
}

func TestRelayedRequestKeepsItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, out := newTestSlowLog()
		header := http.Header{}
		slow.ServeRelayed(t.Context(), slowID, func(ctx context.Context) (int, http.Header) {
			spend(ctx, requesttime.Excluded, 3*time.Second)
			spend(ctx, requesttime.Commit, 2*time.Second)
			return http.StatusCreated, header
		})
		if line := out.String(); !strings.Contains(line, slowID) || !strings.Contains(line, "status=201 took=2s") {
			t.Errorf("logged %q", line)
		}
		if header.Get(wire.HeaderRequestID) != slowID || header.Get(headerWaited) != "3000" {
			t.Errorf("the response has the header %v", header)
		}
	})
}

// BenchmarkSlowLog measures what timing adds to a fast signing request.
func BenchmarkSlowLog(b *testing.B) {
	slow, _ := newTestSlowLog()
	h := slow.handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		timer := requesttime.From(r.Context())
		timer.SetRoute("route")
		timer.SetID(slowID)
		timer.SetAuthenticated()
		_, _ = r.Body.Read(nil)
		requesttime.Begin(r.Context(), requesttime.Journal).End()
		requesttime.Begin(r.Context(), requesttime.KeyStore).End()
		w.WriteHeader(http.StatusOK)
	}))
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", strings.NewReader("body"))
	b.ReportAllocs()
	for b.Loop() {
		h.ServeHTTP(w, r)
	}
}
