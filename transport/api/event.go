package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxStreams   = 1024             // open at one time
	eventBatch   = 256              // leaves to read before the state is read again
	heartbeat    = 15 * time.Second // a comment keeps proxies from closing the connection
	streamWrites = 10 * time.Second // a slower reader is disconnected
)

func init() {
	declare(reading[wire.List[wire.Event]]("event.list", wire.PathEvents, "Events: a page, a long poll with wait, or a stream for Accept: text/event-stream", (*call).events,
		with(paged, wire.QueryFrom, wire.QueryKey, wire.QueryKind, wire.QueryWait)...).alsoSends(wire.TypeEvents).forConsole().
		omits("events", permission.LogRead))
}

// events returns a page, waits for the next event, or streams events.
func (c *call) events() (any, error) {
	if kind := c.query.Get(wire.QueryKind); kind != "" {
		if err := state.CheckEventKind(kind); err != nil {
			return nil, wire.Errorf(wire.Invalid, "%v", err)
		}
	}
	streaming := strings.Contains(c.r.Header.Get("Accept"), wire.TypeEvents)
	first, err := c.firstLeaf(streaming)
	if err != nil {
		return nil, err
	}
	if streaming {
		return nil, c.stream(first)
	}
	hold, err := c.duration(wire.QueryWait, 0)
	if err != nil {
		return nil, err
	}
	return c.poll(first, min(hold, wire.MaxHold))
}

// firstLeaf returns where to begin: at the cursor, after the given position, or at the
// beginning (for a page) or the end (for a stream).
func (c *call) firstLeaf(streaming bool) (uint64, error) {
	if c.query.Get(wire.QueryCursor) != "" {
		return c.number(wire.QueryCursor, 0)
	}
	from := c.query.Get(wire.QueryFrom)
	if last := c.r.Header.Get("Last-Event-Id"); last != "" && streaming {
		from = last // the last event that the client has seen takes precedence over the original position
	}
	if from == "" {
		if streaming {
			return c.snap.Position().LogSize, nil
		}
		return 0, nil
	}
	epoch, index, err := wire.ParseEventID(from)
	if err != nil {
		return 0, wire.Errorf(wire.Invalid, "%v", err)
	}
	if epoch != 0 && epoch != c.snap.Position().Epoch && !c.snap.Cluster().Recovery.Includes(epoch, index) {
		return 0, ledger.ErrEpoch
	}
	return c.snap.LeafAfter(index)
}

// eventFilter returns the filter for events: those that the request asks for and its caller may
// see.
func (c *call) eventFilter() func(*state.Leaf) bool {
	me := c.snap.Principal(c.caller.Principal)
	all := access.Decide(me, permission.LogRead, "").Allowed
	key, kind := lifecycle.KeyID(c.query.Get(wire.QueryKey)), c.query.Get(wire.QueryKind)
	return func(l *state.Leaf) bool {
		switch {
		case key != "" && l.Key != key:
			return false
		case kind != "" && l.Kind != kind && !strings.HasPrefix(l.Kind, kind+"."):
			return false
		case all:
			return true
		}
		return l.Key != "" && access.Decide(me, permission.KeyRead, l.Key).Allowed
	}
}

// eventPart is a part of the log, converted to events.
type eventPart struct {
	items []wire.Event
	next  uint64 // the next leaf to read
	open  string // id of the entry whose events continue after this part; "" = the part ends with an entry
}

// eventPage returns up to limit events that are wanted, beginning with leaf first.
func (c *call) eventPage(first uint64, limit, scan int, want func(*state.Leaf) bool) (p eventPart, err error) {
	last, size := uint64(0), 0
	p.next = first
	err = c.snap.Leaves(first, func(n uint64, l *state.Leaf, raw []byte) bool {
		if len(p.items) == limit || size >= maxPageLeafBytes || n-first >= uint64(scan) {
			if l.Index == last {
				p.open = wire.EventID(c.snap.Position().Epoch, last)
			}
			return false
		}
		p.next, last = n+1, l.Index
		if want(l) {
			size += len(raw)
			p.items = append(p.items, transport.Event(c.snap.View, l))
		}
		return true
	})
	return p, err
}

// eventList returns the answer for a part of the log.
func (c *call) eventList(p eventPart) wire.List[wire.Event] {
	if p.next < c.snap.Position().LogSize {
		return listOf(c, p.items, wire.Text(strconv.FormatUint(p.next, 10)))
	}
	return listOf(c, p.items, "")
}

func (c *call) poll(first uint64, hold time.Duration) (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	deadline := time.NewTimer(hold)
	defer deadline.Stop()
	for {
		part, err := c.eventPage(first, limit, maxHistoryScan, c.eventFilter())
		if err != nil {
			return nil, err
		}
		if len(part.items) > 0 || part.next < c.snap.Position().LogSize || hold == 0 || !c.nextState(deadline.C) || !c.stillAllowed() {
			return c.eventList(part), nil
		}
		first = part.next
	}
}

// nextState waits for a newer state and switches to it. false = the time is up.
func (c *call) nextState(until <-chan time.Time) bool {
	defer requesttime.Begin(c.r.Context(), requesttime.Excluded).End()
	c.counters.Held.Inc()
	defer c.counters.Held.Dec()
	l := c.Service.Ledger()
	select {
	case <-l.Changed(c.snap.Position().Index):
		c.snap.View = l.View()
		return true
	case <-until:
	case <-c.r.Context().Done():
	case <-c.stopping:
	}
	return false
}

// streams counts the open event streams of the process.
type streams struct{ open atomic.Int64 }

// stream sends events as they happen (server-sent events). Only the last event of a log entry
// has an id line, so that a client that reconnects with Last-Event-ID does not miss the rest
// of an entry.
func (c *call) stream(first uint64) error {
	if c.streams.open.Add(1) > maxStreams {
		c.streams.open.Add(-1)
		return ledger.ErrBusy
	}
	defer c.streams.open.Add(-1)
	control := http.NewResponseController(c.w)
	h := c.w.Header()
	transport.JSON(h)
	h["Content-Type"] = []string{wire.TypeEvents}
	c.stamper.View(h, c.snap.View)
	c.streamed, c.status = true, http.StatusOK
	c.w.WriteHeader(http.StatusOK)
	out := &eventWriter{w: c.w, control: control}
	if err := out.send([]byte(": chancery events\n\n")); err != nil {
		return nil //nolint:nilerr // the reader has gone
	}
	for {
		part, err := c.eventPage(first, eventBatch, eventBatch, c.eventFilter())
		if err != nil {
			return fmt.Errorf("read the lifecycle log: %w", err)
		}
		if err := out.events(part); err != nil {
			return nil //nolint:nilerr // the reader has gone
		}
		if first = part.next; first < c.snap.Position().LogSize {
			continue
		}
		beat := time.NewTimer(heartbeat)
		newer := c.nextState(beat.C)
		beat.Stop()
		if !newer {
			if c.streamEnded() || out.send([]byte(":\n\n")) != nil {
				return nil
			}
		}
		if !c.stillAllowed() {
			return nil
		}
	}
}

func (c *call) streamEnded() bool {
	select {
	case <-c.stopping:
		return true
	case <-c.r.Context().Done():
		return true
	default:
		return false
	}
}

// stillAllowed checks the caller's rights again, because a stream may stay open for a long
// time.
func (c *call) stillAllowed() bool {
	return c.stillAuthenticated() && c.may(permission.StatusRead, "") == nil
}

// stillAuthenticated switches to the newest state, and reports whether the caller's credential is
// valid in it.
func (c *call) stillAuthenticated() bool {
	c.snap.View = c.Service.View()
	byCertificate := c.caller.TokenID == "" && c.caller.Admission.IDP == ""
	return c.caller.Valid(c.snap.View, c.now()) && (!byCertificate || c.checkValidity() == nil)
}

// eventWriter writes to a reader that may be slow or gone.
type eventWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
	buf     bytes.Buffer
}

func (e *eventWriter) events(p eventPart) error {
	if len(p.items) == 0 {
		return nil
	}
	e.buf.Reset()
	for i, ev := range p.items {
		data, err := json.Marshal(ev)
		if err != nil {
			return err
		}
		after := p.open
		if i+1 < len(p.items) {
			after = p.items[i+1].ID
		}
		if after != ev.ID {
			fmt.Fprintf(&e.buf, "id: %s\n", ev.ID)
		}
		fmt.Fprintf(&e.buf, "event: %s\ndata: %s\n\n", ev.Kind, data)
	}
	return e.send(e.buf.Bytes())
}

func (e *eventWriter) send(b []byte) error {
	err := e.control.SetWriteDeadline(time.Now().Add(streamWrites))
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	if _, err := e.w.Write(b); err != nil {
		return err
	}
	if err := e.control.Flush(); err != nil {
		return err
	}
	return idle(e.control)
}

// idle removes the write deadline between two writes. HTTP/2 ends a stream at its deadline
// even if nothing is being written.
func idle(control *http.ResponseController) error {
	if err := control.SetWriteDeadline(time.Time{}); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return nil
}
