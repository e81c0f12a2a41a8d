package audit

import (
	"errors"
	"iter"
	"math"
	"sort"
	"time"
)

// Filter selects records. Fields with zero values select all.
type Filter struct {
	Key       string
	Version   uint64
	KID       string
	Principal string
	Node      string
	RequestID string
	Since     time.Time // at or after
	Until     time.Time // before
	AfterSeq  uint64    // only records with a higher number, to continue after a page
	Limit     int       // maximum number of records

	certificates bool // sealed blocks that announce no certificate may be skipped
}

// Query returns the matching records of the journal in dir, in order, and checks the chain.
// It ends with an error where the chain is broken, and ignores an incomplete last line. It
// reads one line at a time, starting in the segment that contains AfterSeq, and skips
// the parts of sealed segments that their summaries rule out. It is for a stopped node; for a
// running one use Journal.Query.
func Query(dir string, f Filter) iter.Seq2[Entry, error] {
	return query(dir, f, math.MaxUint64, new(pages), nil)
}

// Query is like the function Query, for a running node. It includes all records that were
// appended before the iteration begins, also those that AppendAsync has queued, so that a
// refusal can be found at once. It never blocks the committer.
func (j *Journal) Query(f Filter) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		j.settle()
		// Everything up to this head was written before. Later lines may be incomplete and
		// are not read.
		query(j.dir, f, j.Head().Seq, &j.pages, &j.catalog)(yield)
	}
}

func query(dir string, f Filter, upTo uint64, p *pages, c *catalog) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		found := 0
		w := &walk{dir: dir, filter: &f, upTo: upTo, catalog: c}
		err := w.query(p, func(e *Entry) bool {
			found++
			return yield(*e, nil) && found != f.Limit
		})
		if err != nil {
			yield(Entry{}, err)
		}
	}
}

// query calls more with the records that match w.filter, until it returns false.
func (w *walk) query(p *pages, more func(*Entry) bool) error {
	f := w.filter
	if f.AfterSeq >= w.upTo {
		return nil
	}
	list, err := listSegments(w.dir)
	if err != nil || len(list) == 0 {
		return err
	}
	if f.AfterSeq+1 < list[0].firstSeq && !createdLongBefore(w.dir, list[0], f.Since) {
		if err := checkStart(w.dir, list[0]); w.tolerate != nil && errors.Is(err, ErrBroken) {
			w.tolerate(err)
		} else if err != nil {
			return err
		}
	}
	list = sinceSegments(w.dir, from(list, f.AfterSeq+1), f.Since, w.catalog)
	w.from = p.after(f.AfterSeq, list)
	defer func() { p.keep(w.at) }()
	return w.segments(list, nil, func(e *Entry) error {
		if e.Seq > w.upTo || f.matches(e) && !more(e) || e.Seq == w.upTo {
			return errStopWalk
		}
		return nil
	})
}

// from removes the segments that end before seq.
func from(list []segment, seq uint64) []segment {
	later := sort.Search(len(list), func(i int) bool { return list[i].firstSeq > seq })
	return list[max(later-1, 0):]
}

// clockSlack is how far a node's clock may have been set back within a segment. A query by
// time still finds all records then.
const clockSlack = time.Hour

// sinceSegments removes the leading segments that have no record at or after a time. A summary
// proves that. For plain, damaged and lost segments, the next segment must be old enough.
func sinceSegments(dir string, list []segment, at time.Time, c *catalog) []segment {
	for ; len(list) > 1 && !at.IsZero(); list = list[1:] {
		if !list[0].plain {
			e, err := c.describe(dir, list[0])
			if err == nil && e.maxAt >= at.UnixMilli() {
				break
			}
			if err == nil && e.lastSeq+1 == list[1].firstSeq || errors.Is(err, ErrPruned) {
				continue
			}
		}
		if !createdLongBefore(dir, list[1], at) {
			break
		}
	}
	return list
}

// createdLongBefore reports whether all records before s are older than at. A segment begins
// after all records of the earlier ones were made. If s is unreadable, the walk reports that.
func createdLongBefore(dir string, s segment, at time.Time) bool {
	h, err := firstLine(dir, s)
	return err == nil && h.at.Before(at.Add(-clockSlack))
}

func (f *Filter) matches(e *Entry) bool {
	return e.Seq > f.AfterSeq &&
		f.matchesUse(e.Key, e.Version, e.KID, e.Principal) &&
		(f.Node == "" || f.Node == e.Node) &&
		(f.RequestID == "" || f.RequestID == e.RequestID) &&
		(f.Since.IsZero() || !e.At.Before(f.Since)) &&
		(f.Until.IsZero() || e.At.Before(f.Until))
}

func (f *Filter) matchesUse(key string, version uint64, kid, principal string) bool {
	return (f.Key == "" || f.Key == key) &&
		(f.Version == 0 || f.Version == version) &&
		(f.KID == "" || f.KID == kid) &&
		(f.Principal == "" || f.Principal == principal)
}

// overlaps reports whether the filter may select a time from minAt to maxAt, in Unix milliseconds.
func (f *Filter) overlaps(minAt, maxAt int64) bool {
	return !time.UnixMilli(maxAt).Before(f.Since) && (f.Until.IsZero() || time.UnixMilli(minAt).Before(f.Until))
}
