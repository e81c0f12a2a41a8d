package transport

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"golang.org/x/time/rate"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport/wire"
)

// SlowRequest is the latency above which a request is logged.
const SlowRequest = time.Second

// A SlowLog logs the slow requests of one listener. Anonymous callers have their own rate limit, so
// that they cannot suppress the lines of others. It is safe for concurrent use.
type SlowLog struct {
	log                      *slog.Logger
	authenticated, anonymous lineLimit
}

type lineLimit struct {
	*rate.Limiter
	suppressed atomic.Int64 // since the last line
}

const slowLogBurst = 10

// NewSlowLog returns a SlowLog that writes to log.
func NewSlowLog(log *slog.Logger) *SlowLog {
	return &SlowLog{
		log:           log,
		authenticated: lineLimit{Limiter: rate.NewLimiter(rate.Every(time.Second), slowLogBurst)},
		anonymous:     lineLimit{Limiter: rate.NewLimiter(rate.Every(10*time.Second), slowLogBurst)},
	}
}

var stepNames = [...]struct {
	step requesttime.Step
	name string
}{
	{requesttime.Queue, "queue"},
	{requesttime.KeyStore, "keystore"},
	{requesttime.Journal, "journal"},
	{requesttime.Commit, "commit"},
	{requesttime.ReadPoint, "read_point"},
	{requesttime.OtherNode, "other_node"},
	{requesttime.Other, "rest"},
}

// finish stops t, and logs its request if it was slow. The status is 0 if no response was started.
func (s *SlowLog) finish(t *requesttime.Timer, status int, clientGone bool) {
	times := t.Stop()
	if times.Total() <= SlowRequest {
		return
	}
	labels := t.Labels()
	limit := &s.anonymous
	if labels.Authenticated {
		limit = &s.authenticated
	}
	if !limit.Allow() {
		limit.suppressed.Add(1)
		return
	}
	attrs := []slog.Attr{
		slog.String("request_id", labels.ID),
		slog.String("route", cmp.Or(labels.Route, "unknown")),
		slog.Int("status", status),
		slog.Duration("took", times.Total().Round(time.Millisecond)),
	}
	for _, s := range stepNames {
		attrs = append(attrs, slog.Duration(s.name, times[s.step].Round(time.Millisecond)))
	}
	if !labels.Authenticated {
		attrs = append(attrs, slog.Bool("anonymous", true))
	}
	if clientGone {
		attrs = append(attrs, slog.Bool("client_gone", true))
	}
	if n := limit.suppressed.Swap(0); n > 0 {
		attrs = append(attrs, slog.Int64("suppressed", n))
	}
	s.log.LogAttrs(context.Background(), slog.LevelInfo, "slow request", attrs...)
}

// handler times each request until its response starts. A download, an event stream or a tunnel
// therefore counts only until its first byte.
func (s *SlowLog) handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, next) })
}

func (s *SlowLog) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	t := &timedRequest{ResponseWriter: w}
	t.timer.Start(r.Context())
	t.request = *r.WithContext(&t.timer)
	if r.ContentLength != 0 {
		t.body = timedBody{r.Body, &t.timer}
		t.request.Body = &t.body
	}
	defer func() { // also after a panic, which is how a handler aborts its response
		t.stop(0)
		s.finish(&t.timer, t.status, t.clientGone)
	}()
	next.ServeHTTP(t, &t.request)
	t.stop(http.StatusOK)
}

// A timedRequest is the ResponseWriter of a request. It contains all other state too, so that timing
// a request costs one allocation.
type timedRequest struct {
	http.ResponseWriter
	timer   requesttime.Timer
	request http.Request
	body    timedBody

	stopped    bool
	status     int
	clientGone bool
}

// stop ends the measurement. It gives a slow request an ID if it has none, and sends the ID to the
// caller, because only some routes do that themselves.
func (t *timedRequest) stop(status int) {
	if t.stopped {
		return
	}
	t.stopped, t.status = true, status
	if t.timer.Stop().Total() <= SlowRequest {
		return
	}
	t.clientGone = t.timer.Err() != nil
	if t.timer.Labels().ID == "" {
		t.timer.SetID(validRequestID(t.request.Header.Get(wire.HeaderRequestID)))
	}
	id := EnsureRequestID(&t.timer)
	if h := t.Header(); len(h[wire.HeaderRequestID]) == 0 {
		h[wire.HeaderRequestID] = []string{id}
	}
}

// Unwrap supports http.ResponseController.
func (t *timedRequest) Unwrap() http.ResponseWriter { return t.ResponseWriter }

func (t *timedRequest) WriteHeader(status int) {
	if status >= http.StatusOK { // an upload reports its progress with 1xx
		t.stop(status)
	}
	t.ResponseWriter.WriteHeader(status)
}

func (t *timedRequest) Write(p []byte) (int, error) {
	t.stop(http.StatusOK)
	return t.ResponseWriter.Write(p)
}

// ReadFrom lets net/http send files without copying them.
func (t *timedRequest) ReadFrom(r io.Reader) (int64, error) {
	t.stop(http.StatusOK)
	return io.Copy(t.ResponseWriter, r)
}

func (t *timedRequest) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	t.stop(http.StatusSwitchingProtocols)
	return http.NewResponseController(t.ResponseWriter).Hijack()
}

// A timedBody excludes the time that the client takes to send its request.
type timedBody struct {
	io.ReadCloser
	timer *requesttime.Timer
}

func (b *timedBody) Read(p []byte) (int, error) {
	defer requesttime.Begin(b.timer, requesttime.Excluded).End()
	return b.ReadCloser.Read(p)
}

// validRequestID returns id in lower case, or "" if it is not a request ID. That keeps other text
// out of the log.
func validRequestID(id string) string {
	id = strings.ToLower(id)
	if _, err := command.RequestTime(id); err != nil {
		return ""
	}
	return id
}

// EnsureRequestID returns the ID under which the request of ctx is logged, and generates one if
// it has none.
func EnsureRequestID(ctx context.Context) string {
	t := requesttime.From(ctx)
	id := t.Labels().ID
	if id == "" {
		id = uuid.Must(uuid.NewV7()).String() // crypto/rand does not fail
		t.SetID(id)
	}
	return id
}

// headerWaited tells a node that forwarded a request how many milliseconds of it were not latency.
const headerWaited = "Chancery-Waited-Ms"

// ReportWait adds the excluded time of a forwarded request to the header of its response.
func ReportWait(ctx context.Context, response http.Header) {
	if t := requesttime.From(ctx); t != nil {
		waited := t.Times()[requesttime.Excluded]
		response[headerWaited] = []string{strconv.FormatInt(waited.Milliseconds(), 10)}
	}
}

// NoteRelayed takes the request ID and the result of ReportWait from another node's response, which
// is nil if there was none. If the wait is not reported, it assumes maxWait, so that a wait is never
// logged as latency.
func NoteRelayed(ctx context.Context, response http.Header, maxWait time.Duration) {
	t := requesttime.From(ctx)
	t.SetID(validRequestID(response.Get(wire.HeaderRequestID)))
	waited := maxWait
	if ms, err := strconv.ParseUint(response.Get(headerWaited), 10, 32); err == nil {
		waited = time.Duration(ms) * time.Millisecond
	}
	t.ExcludeRemoteWait(waited)
	response.Del(headerWaited)
}

// ServeRelayed times a request that another node has relayed with a peer RPC, under the ID that it
// has there. serve returns the status and the header of the response.
func (s *SlowLog) ServeRelayed(ctx context.Context, id string, serve func(context.Context) (int, http.Header)) {
	t := new(requesttime.Timer)
	t.Start(ctx)
	t.SetID(validRequestID(id))
	status, header := serve(t)
	header.Set(wire.HeaderRequestID, EnsureRequestID(t))
	ReportWait(t, header)
	s.finish(t, status, ctx.Err() != nil)
}
