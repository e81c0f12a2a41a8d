package public

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

// awaitChange holds a request that has "Prefer: wait=N" (RFC 7240) for as long as its If-None-Match
// matches and the node is fresh. The handler calls it first, and then responds as usual.
//
// etag returns the current entity tag of the named resource. It runs on behalf of all requests for
// that resource, so it must be cheap and must not use this one.
func (c *call) awaitChange(resource string, etag func() (string, error)) error {
	prefer := parsePrefer(c.r.Header["Prefer"])
	prefer.wait = min(prefer.wait, maxWait)
	if prefer.wait == 0 || viaProxy(c.r.Header) || !c.isFresh() {
		return nil
	}
	current, err := etag()
	// A cache sends its own validator, although its client may have an older version.
	if err != nil || !matches(c.r.Header["If-None-Match"], current) || prefer.etag != "" && !matches([]string{prefer.etag}, current) {
		return nil // the handler reports the error
	}
	changed, cancel := c.watches.add(c.Ledger, version{resource, current}, etag)
	defer cancel()
	c.counters.Held.Inc()
	defer c.counters.Held.Dec()
	// On HTTP/2, a write deadline cannot be extended once it has expired.
	err = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(prefer.wait + writeAfterWait))
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return nil // the connection is closed
	}
	waited, err := admission.LongPoll(c.r.Context(), changed, prefer.wait)
	if waited {
		c.w.Header().Set("Preference-Applied", "wait="+strconv.Itoa(int(prefer.wait/time.Second)))
		c.began = time.Now() // the wait is not latency
	}
	return err
}

// maxWait stays below nginx's default timeout of 60 s, after which it considers the node failed.
// It cannot be lower: clients request 60 s, and back off if the wait ends before 54 s.
const maxWait = 55 * time.Second

// writeAfterWait is the time that any other request has to read its response.
const writeAfterWait = wire.MaxHold + 15*time.Second

// isFresh reports whether the node's state is fresh and meets the request's conditions.
func (c *call) isFresh() bool {
	f, err := transport.ParseFreshness(c.r.Header, false)
	if err != nil {
		return false
	}
	snap, err := c.reader.Read(c.r.Context(), f)
	return err == nil && snap.Fresh
}

// viaProxy reports whether the request may come from a shared cache. Such a cache makes its other
// clients wait for the same response.
func viaProxy(h http.Header) bool {
	return len(h["Via"])+len(h["X-Varnish"])+len(h["Cdn-Loop"]) > 0
}

// A waitPreference is "wait=N", with an optional parameter that repeats the client's entity tag.
type waitPreference struct {
	wait time.Duration // 0 if the preference is absent or invalid
	etag string
}

func parsePrefer(lines []string) (p waitPreference) {
	pair := func(s string) (name, value string) {
		name, value, _ = strings.Cut(s, "=")
		return strings.ToLower(strings.TrimSpace(name)), strings.TrimSpace(value)
	}
	for preference := range strings.SplitSeq(strings.Join(lines, ","), ",") {
		first, parameters, _ := strings.Cut(preference, ";")
		name, value := pair(first)
		if name != "wait" {
			continue
		}
		seconds, _ := strconv.ParseUint(strings.Trim(value, `"`), 10, 16) // 0 if invalid, the maximum if too large
		p.wait = min(time.Duration(seconds)*time.Second, wire.MaxHold)
		for parameter := range strings.SplitSeq(parameters, ";") {
			if name, value := pair(parameter); name == "etag" {
				p.etag = value
			}
		}
		break
	}
	return p
}

// watchInterval is how often resources are compared. Polling covers every cause of a change: the
// state, the CRL store and the clock. Its cost does not grow with the number of requests or writes.
const watchInterval = 100 * time.Millisecond

type version struct{ resource, etag string }

// A watch is shared by the requests that wait for one version to be replaced.
type watch struct {
	version
	current  func() (string, error)
	changed  chan struct{}
	requests int // guarded by watches.mu
}

// watches wakes long polls. Its goroutine runs only while there are any. The zero value is ready.
type watches struct {
	mu     sync.Mutex
	active map[version]*watch // nil while the goroutine does not run
	stop   context.CancelFunc
}

// add returns a channel that is closed when v is replaced or the node loses its freshness.
func (ws *watches) add(l ledger.Ledger, v version, current func() (string, error)) (changed <-chan struct{}, cancel func()) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.active == nil {
		ctx, stop := context.WithCancel(context.Background())
		ws.active, ws.stop = map[version]*watch{}, stop
		go ws.run(ctx, l)
	}
	w := ws.active[v]
	if w == nil {
		w = &watch{version: v, current: current, changed: make(chan struct{})}
		ws.active[v] = w
	}
	w.requests++
	return w.changed, func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		if w.requests--; w.requests == 0 {
			ws.remove(w)
		}
	}
}

// remove wakes the requests of w, unless that has happened. The caller holds the mutex.
func (ws *watches) remove(w *watch) {
	if ws.active[w.version] != w {
		return
	}
	close(w.changed)
	if delete(ws.active, w.version); len(ws.active) == 0 {
		ws.stop()
		ws.active = nil
	}
}

func (ws *watches) run(ctx context.Context, l ledger.Ledger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(watchInterval):
		}
		ws.mu.Lock()
		all := slices.Collect(maps.Values(ws.active))
		ws.mu.Unlock()
		snap, err := l.Read(context.WithoutCancel(ctx), ledger.Freshness{Level: ledger.Bounded}) // does not wait
		for _, w := range all {
			if err != nil || !snap.Fresh || w.replaced() {
				ws.mu.Lock()
				ws.remove(w)
				ws.mu.Unlock()
			}
		}
	}
}

func (w *watch) replaced() bool {
	etag, err := w.current()
	return err != nil || etag != w.etag
}
