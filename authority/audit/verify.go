package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// Report describes a chain that Verify has found correct.
type Report struct {
	Node      string // of the last segment
	Segments  int
	Records   uint64
	FirstSeq  uint64 // above 1 when older segments have been pruned or moved away
	Head      Head   // if it is stored elsewhere, it can prove later that nothing was removed from the end
	TornBytes int64  // size of an incomplete last write, which the next Open drops

	FirstAt time.Time // when the first segment was created
	Pruned  bool      // FirstSeq is above 1, and the chain records that retention deleted the earlier records
}

// Verify checks the whole chain in dir without changing anything: the form, order and hash of
// each line, the links between segments, and the summaries of sealed segments. Each anchor is a
// head that was seen earlier and must still be in the chain. Verify keeps one block in memory. It
// is meant for a stopped node; on a running one it checks up to some recent line.
func Verify(dir string, anchors ...Head) (Report, error) {
	list, err := listSegments(dir)
	if err != nil {
		return Report{}, err
	}
	if len(list) == 0 {
		return Report{}, fmt.Errorf("verify audit journal: no segments in %s: %w", dir, os.ErrNotExist)
	}
	due := map[uint64]string{}
	for _, a := range anchors {
		if other, ok := due[a.Seq]; ok && other != a.Hash {
			return Report{}, fmt.Errorf("%w: two anchors disagree about seq %d", ErrBroken, a.Seq)
		}
		if a.Seq > 0 { // the head of an empty journal proves nothing
			due[a.Seq] = a.Hash
		}
	}
	w := &walk{dir: dir}
	r, err := w.verify(list, func(e *Entry) error {
		if hash, ok := due[e.Seq]; ok {
			if hash != e.Hash {
				return errors.New("is not the line that an anchor names: the journal was written anew")
			}
			delete(due, e.Seq)
		}
		return nil
	})
	if err != nil {
		return Report{}, err
	}
	for _, a := range anchors {
		switch _, missing := due[a.Seq]; {
		case missing && r.Pruned && a.Seq < r.FirstSeq:
			return Report{}, fmt.Errorf("%w: audit_retention deleted seq %d, which an anchor names: verify the backup of the journal, or use a later anchor", ErrBroken, a.Seq)
		case missing:
			return Report{}, fmt.Errorf("%w: seq %d, which an anchor names, is not there: lines were cut off or moved away", ErrBroken, a.Seq)
		}
	}
	return r, nil
}

// Verify is like the function Verify, for a running node. It calls visit with each record. After
// an error, the report describes the records before it.
func (j *Journal) Verify(ctx context.Context, visit func(*Entry)) (Report, error) {
	j.settle()
	list, err := listSegments(j.dir)
	head := j.Head().Seq // after listing, so that it covers the Pruned record of a missing segment
	if err != nil || len(list) == 0 || head == 0 {
		return Report{}, err
	}
	w := &walk{dir: j.dir, ctx: ctx, upTo: head, catalog: &j.catalog}
	return w.verify(list, func(e *Entry) error {
		if visit(e); e.Seq >= head {
			return errStopWalk
		}
		return nil
	})
}

func (w *walk) verify(list []segment, visit func(*Entry) error) (r Report, err error) {
	start, err := readStart(w.dir)
	if err != nil {
		return r, err
	}
	if err := checkStart(w.dir, list[0]); err != nil {
		return r, err
	}
	first, err := firstLine(w.dir, list[0])
	if err != nil {
		return r, err
	}
	r.FirstSeq, r.FirstAt = first.firstSeq, first.at
	err = w.segments(list, nil, func(e *Entry) error {
		r.Records++
		r.Head = Head{Seq: e.Seq, Hash: e.Hash}
		// After a crash during Prune, some of the segments that a record covers still exist.
		if e.Kind == Pruned && r.FirstSeq > 1 {
			r.Pruned = r.Pruned || e.Index >= r.FirstSeq || e.Index == r.FirstSeq-1 && e.Digest == string(first.prev[:])
		}
		return visit(e)
	})
	r.Node, r.Segments, r.TornBytes = w.header.node, len(list), w.tornBytes
	if err == nil && r.FirstSeq > 1 && !r.Pruned && !start.PrunedThrough.IsZero() {
		err = &BrokenError{File: startFile, Err: fmt.Errorf("says that audit_retention deleted the records before %d, but the journal has no record of that", r.FirstSeq)}
	}
	return r, err
}
