package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.AuditRecord]]("audit.denials", wire.PathDenials, "List the requests that this node denied, newest first; an empty page can have a next one", (*call).listDenials,
		with(paged, wire.QueryActor)...).forConsole().aboutThisNode())
}

// journalMarkers are the kinds of records that describe the journal, not a request.
var journalMarkers = []audit.Kind{audit.Start, audit.Stop, audit.Recovered, audit.Pruned}

// listDenials searches one window of the journal. Its cursor is the last sequence number to read.
func (c *call) listDenials() (any, error) {
	j, err := c.journal()
	if err != nil {
		return nil, err
	}
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	head := j.Head().Seq
	last, err := c.number(wire.QueryCursor, head+searchWindow) // Query also finds records that are still queued
	if err != nil {
		return nil, err
	}
	start, principal := windowStart(min(last, head)), c.query.Get(wire.QueryActor)
	items, next := []wire.AuditRecord{}, uint64(0)
	for e, err := range j.Query(audit.Filter{AfterSeq: start, Limit: searchWindow}) {
		if err != nil {
			return nil, err
		}
		if e.Seq > last {
			break
		}
		if e.Seq == start+1 { // otherwise, the older records were pruned
			next = start
		}
		denied := !e.Allowed && !slices.Contains(journalMarkers, e.Kind)
		if denied && (principal == "" || e.Principal == principal) {
			items = append(items, AuditRecord(e))
		}
	}
	slices.Reverse(items)
	if len(items) > limit {
		next = items[limit].Seq
		items = items[:limit]
	}
	l := listOf(c, items, cursorBefore(next))
	l.Warnings = append(l.Warnings, fmt.Sprintf("only the journal of %s was searched: for every node, run chancery audit list --denied", c.Node))
	l.Warnings = slices.Concat(l.Warnings, j.StartWarnings(audit.Filter{}), c.journalLossWarnings(0))
	return l, nil
}
