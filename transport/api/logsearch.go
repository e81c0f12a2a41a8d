package api

import (
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.NumberedEvent]]("log.search", wire.PathLogSearch, "Search events, newest first; an empty page can have a next one", (*call).searchLog,
		with(paged, wire.QueryKinds, wire.QueryExcept, wire.QueryManual, wire.QueryKey, wire.QueryActor, wire.QueryNode, wire.QueryUntil)...).
		forConsole().omits("events", permission.LogRead))
}

const (
	searchWindow = 10_000 // the most records that a request reads
	searchBatch  = 100    // the log is only readable forwards, so a search steps back by this many events
)

// windowStart returns the first of the records before end that one request may read. Windows are
// aligned, so that cursors stay the same while the log grows, and clients can cache older pages.
func windowStart(end uint64) uint64 { return (max(end, 1) - 1) / searchWindow * searchWindow }

// cursorBefore returns the cursor for the records before end, or "" if there are none.
func cursorBefore(end uint64) wire.Text {
	if end == 0 {
		return ""
	}
	return wire.Text(strconv.FormatUint(end, 10))
}

func (c *call) searchLog() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	want, err := c.searchFilter()
	if err != nil {
		return nil, err
	}
	end, until, err := c.searchEnd()
	if err != nil {
		return nil, err
	}
	items, size := []wire.NumberedEvent{}, 0
	for start := windowStart(end); end > start; {
		batch, err := c.readEvents(end-min(searchBatch, end-start), end)
		if err != nil && len(items) > 0 {
			break // an archive file may be lost; the next page reports that
		}
		if err != nil {
			return nil, err
		}
		for _, e := range slices.Backward(batch) {
			end--
			if tooNew := until != 0 && e.leaf.At >= until; tooNew || !want(e.leaf) {
				continue
			}
			items = append(items, wire.NumberedEvent{Number: end, Event: transport.Event(c.snap.View, e.leaf), Consumers: c.testedConsumers(e.leaf)})
			size += e.size
			if len(items) == limit || size >= maxPageLeafBytes {
				return listOf(c, items, cursorBefore(end)), nil
			}
		}
	}
	return listOf(c, items, cursorBefore(end)), nil
}

// testedConsumers returns the readable consumers of an event's test certificates, which the event does not record.
func (c *call) testedConsumers(l *state.Leaf) []string {
	if !strings.HasPrefix(l.Kind, "testcert.") {
		return nil
	}
	certs, err := c.snap.CertificatesOf(l.Serials)
	if err != nil {
		return nil // the event is complete without them
	}
	var names []string
	for _, cert := range certs {
		if cert != nil && c.reads().consumersOf(cert.Issuer) {
			names = append(names, cert.Requester)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

type sizedEvent struct {
	leaf *state.Leaf
	size int
}

// readEvents returns every event from first up to, but excluding, end.
func (c *call) readEvents(first, end uint64) (events []sizedEvent, err error) {
	err = c.snap.Leaves(first, func(n uint64, l *state.Leaf, raw []byte) bool {
		events = append(events, sizedEvent{l, len(raw)})
		return n+1 < end
	})
	if err == nil && uint64(len(events)) != end-first {
		err = wire.Errorf(wire.NotAvailable, "this node lacks some of the events %d to %d", first, end-1).WithHint("chancery log verify")
	}
	return events, err
}

// searchEnd returns the number and the time that results must precede. The time is 0 if any will do.
func (c *call) searchEnd() (end uint64, until lifecycle.Instant, err error) {
	size := c.snap.Position().LogSize
	if end, err = c.number(wire.QueryCursor, size); err != nil {
		return 0, 0, err
	}
	t, err := c.instant(wire.QueryUntil)
	if err != nil || t.IsZero() {
		return min(end, size), 0, err
	}
	until = max(instantOf(t), 1)
	later, err := c.snap.EventSince(until.Add(lifecycle.Minute)) // leaders' clocks differ a little
	return min(end, later), until, err
}

// searchFilter extends eventFilter, which applies the caller's roles and the key.
func (c *call) searchFilter() (func(*state.Leaf) bool, error) {
	kinds, err := c.eventKinds(wire.QueryKinds)
	if err != nil {
		return nil, err
	}
	except, err := c.eventKinds(wire.QueryExcept)
	if err != nil {
		return nil, err
	}
	manual, err := c.flag(wire.QueryManual)
	if err != nil {
		return nil, err
	}
	visible, principal, node := c.eventFilter(), c.query.Get(wire.QueryActor), c.query.Get(wire.QueryNode)
	return func(l *state.Leaf) bool {
		group, _, _ := strings.Cut(l.Kind, ".")
		switch {
		case kinds != nil && !kinds[l.Kind] && !kinds[group],
			except[l.Kind] || except[group],
			manual && c.snap.Principal(l.Actor) == nil,
			principal != "" && !involves(l, principal),
			node != "" && (l.Node == "" || nodeName(c.snap.View, l.Node) != node):
			return false
		}
		return visible(l)
	}, nil
}

// eventKinds reads a list of kinds and groups. It returns nil without the parameter.
func (c *call) eventKinds(parameter string) (kinds map[string]bool, err error) {
	if c.query.Has(parameter) {
		kinds = setOf(strings.Split(c.query.Get(parameter), ","))
	}
	for kind := range kinds {
		if err := state.CheckEventKind(kind); err != nil {
			return nil, wire.Errorf(wire.Invalid, "%s: %v", parameter, err)
		}
	}
	return kinds, nil
}

// involves reports whether a principal or consumer caused an event, or is its subject.
func involves(l *state.Leaf, principal string) bool {
	if l.Actor == principal || l.Consumer == principal {
		return true
	}
	aboutAccount := strings.HasPrefix(l.Kind, "principal.") || strings.HasPrefix(l.Kind, "token.")
	return aboutAccount && (l.Before == principal || l.After == principal)
}
