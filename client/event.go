package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// Events lists the events after position from ("1-1902", "" = the beginning), oldest first.
func (c *Client) Events(ctx context.Context, from string, opts ...Option) (wire.List[wire.Event], error) {
	return list[wire.Event](ctx, c, wire.PathEvents, append(opts, Query(wire.QueryFrom, from)))
}

// Watch streams the events after position from ("" = from now on) until ctx ends or the
// caller stops. If the stream breaks, it continues, on another node if necessary, without
// losing or repeating an event. The error of the last pair says why the stream ended. It is
// nil in all other pairs.
func (c *Client) Watch(ctx context.Context, from string, opts ...Option) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		w := &watch{from: from}
		for {
			began := time.Now()
			more, err := c.watchOnce(ctx, w, opts, yield)
			if !more {
				return
			}
			if err != nil && !isBroken(err) {
				yield(wire.Event{}, err)
				return
			}
			if err := pace(ctx, began); err != nil {
				yield(wire.Event{}, err)
				return
			}
		}
	}
}

// watch is the position of a stream. All events of one log entry have the same id, and their
// order never changes. So after a break, the client asks for the last entry again and skips
// the events of it that the caller has seen.
type watch struct {
	from string // the caller's position, until the first event arrives
	last uint64 // entry of the last event
	seen int    // events of that entry that the caller has received
	skip int    // events of that entry still to skip
	id   uint64 // the epoch
}

func (w *watch) position() string {
	w.skip = w.seen
	if w.last == 0 {
		return w.from
	}
	return wire.EventID(w.id, w.last-1)
}

func (w *watch) take(e wire.Event) (fresh bool) {
	epoch, index, err := wire.ParseEventID(e.ID)
	if err != nil {
		return true
	}
	if index == w.last && w.skip > 0 {
		w.skip--
		return false
	}
	if index != w.last {
		w.last, w.seen, w.skip = index, 0, 0
	}
	w.id, w.seen = epoch, w.seen+1
	return true
}

// errBroken is returned when a stream ends unexpectedly.
var errBroken = errors.New("the event stream broke off")

func isBroken(err error) bool {
	_, gone := errors.AsType[*Unavailable](err)
	return gone || errors.Is(err, errBroken) || wire.CodeOf(err) == wire.IDPUnreachable
}

// watchOnce reads one connection. more is false if the caller has stopped.
func (c *Client) watchOnce(ctx context.Context, w *watch, opts []Option, yield func(wire.Event, error) bool) (more bool, err error) {
	cl := newCall(http.MethodGet, wire.PathEvents, opts)
	cl.raw = true
	cl.header.Set("Accept", wire.TypeEvents)
	if from := w.position(); from != "" {
		cl.query.Set(wire.QueryFrom, from)
	}
	body, err := c.do(ctx, cl, nil)
	if err != nil {
		return true, err
	}
	defer body.Close()
	if s, ok := body.(*stream); ok && w.from == "" {
		w.from = streamStart(s.header)
	}
	err = readEvents(body, func(e wire.Event) bool {
		return !w.take(e) || yield(e, nil)
	})
	switch {
	case errors.Is(err, errStop):
		return false, nil
	case ctx.Err() != nil:
		return true, ctx.Err()
	case err == nil:
		err = io.ErrUnexpectedEOF
	}
	return true, fmt.Errorf("%w: %w", errBroken, err)
}

// streamStart returns the position at which a stream "from now on" began, or "" if the node does
// not report it. Without it, a stream that breaks before its first event would lose the events
// until the next connection. That is common: a node ends the stream of an expired token only when
// it has something to send.
func streamStart(h http.Header) string {
	epoch, epochErr := strconv.ParseUint(h.Get(wire.HeaderEpoch), 10, 64)
	index, indexErr := strconv.ParseUint(h.Get(wire.HeaderIndex), 10, 64)
	if epochErr != nil || indexErr != nil {
		return ""
	}
	return wire.EventID(epoch, index)
}

// errStop is returned by readEvents when the caller has stopped.
var errStop = errors.New("stop")

// readEvents reads a stream of server-sent events (HTML Living Standard, section 9.2). The
// data of each message is one event in JSON. Comments only keep the connection alive.
func readEvents(r io.Reader, each func(wire.Event) bool) error {
	s := bufio.NewScanner(r)
	s.Buffer(nil, wire.MaxAdminBytes)
	var data strings.Builder
	for s.Scan() {
		switch line := s.Text(); {
		case line == "" && data.Len() > 0:
			var e wire.Event
			if err := json.Unmarshal([]byte(data.String()), &e); err != nil {
				return fmt.Errorf("read an event: %w", err)
			}
			data.Reset()
			if !each(e) {
				return errStop
			}
		case strings.HasPrefix(line, "data:"):
			data.WriteString(strings.TrimPrefix(strings.TrimPrefix(line, "data:"), " "))
		}
	}
	return s.Err()
}
