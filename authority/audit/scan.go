package audit

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A Visitor receives the results of Journal.Scan.
type Visitor interface {
	// Record receives a matching record, and reports whether the scan should stop.
	Record(*Entry) (stop bool)

	// AcceptCounts reports whether counts are enough for a sealed segment whose records have
	// times from first to last. If so, AddReleased receives the signatures whose intent and
	// outcome are both in the segment, whatever the filter's time range. Record then receives
	// only the segment's other intents and outcomes.
	AcceptCounts(first, last time.Time) bool
	// AddReleased receives the number of signatures for a caller on a day (UTC, as 2006-01-02).
	AddReleased(principal, day string, count uint64)

	// Broken receives an ErrBroken for each missing or altered part of the journal. The scan
	// continues with the next segment.
	Broken(error)
}

// Scan is like Query, but it can add up sealed segments and continues past damage. It ignores
// f.Limit. If ctx ends first, Scan returns its error and the time up to which it has read.
func (j *Journal) Scan(ctx context.Context, f Filter, v Visitor) (reached time.Time, err error) {
	j.settle()
	head, stopped, broken := j.Head().Seq, false, false
	w := &walk{dir: j.dir, ctx: ctx, filter: &f, upTo: head, catalog: &j.catalog, counter: v}
	w.tolerate = func(err error) {
		broken = true
		v.Broken(err)
	}
	err = w.query(&j.pages, func(e *Entry) bool {
		stopped = v.Record(e)
		return !stopped
	})
	switch {
	case errors.Is(err, ErrBroken):
		v.Broken(err)
		return w.header.at, nil
	case err == nil && !stopped && !broken && f.AfterSeq < head && w.seq < head:
		v.Broken(fmt.Errorf("%w: it ends at record %d, but record %d was written", ErrBroken, w.seq, head))
	}
	return w.header.at, err
}
