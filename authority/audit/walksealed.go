package audit

import (
	"bytes"
	"slices"
	"time"
)

// selection is the part of a sealed segment that a walk reads.
type selection struct {
	blocks blockSet
	needle []byte   // if set, only lines that contain it are parsed
	only   []uint64 // if set, only these records are parsed; ascending
}

// sealedSegment reads a sealed segment. A walk without a filter verifies all of it.
func (w *walk) sealedSegment(s segment, file *segmentFile, visit func(*Entry) error) error {
	f := file.sealed
	w.from, w.tornBytes = nil, 0
	if err := w.readHeader(s, f.Header); err != nil {
		return &BrokenError{File: f.name, Line: 1, Seq: w.seq, Err: err}
	}
	record := func(seq uint64, line []byte) error { return w.sealedRecord(f, seq, line, visit) }
	var err error
	if w.filter == nil {
		err = f.verify(record)
	} else if w.filter.overlaps(f.minAt, f.maxAt) {
		if err = w.catalog.admit(s, file, w.catalog == nil); err == nil {
			err = w.search(f, record)
		}
	}
	if err != nil {
		w.catalog.noteDamage(s.firstSeq, file.stamp, err, f.name)
		return err
	}
	w.seq, w.head = f.lastSeq(), f.end().prev
	w.done++
	return nil
}

func (w *walk) sealedRecord(f *sealedFile, seq uint64, line []byte, visit func(*Entry) error) error {
	if err := w.interrupted(); err != nil {
		return err
	}
	// The chain was verified when the block was expanded.
	const prevStart = len(`,"prev":"`)
	w.seq = seq - 1
	copy(w.head[:], line[bytes.IndexByte(line, ',')+prevStart:])
	switch err := w.record(line[:len(line)-1], visit); err {
	case nil, errStopWalk:
		return err
	default:
		return f.brokenAt(seq, err)
	}
}

// search calls record with the lines that may match the walk's filter.
func (w *walk) search(f *sealedFile, record func(seq uint64, line []byte) error) error {
	sel, err := w.selectFrom(f)
	if err != nil {
		return err
	}
	for i, b := range f.Blocks {
		seq, next := f.starts[i].seq, f.starts[i+1].seq
		if !sel.blocks.has(i) || next-1 <= w.filter.AfterSeq || !w.filter.overlaps(b.MinAt, b.MaxAt) || !sel.hasAny(seq, next) {
			continue
		}
		lines, err := f.expand(i, &w.blocks)
		if err != nil {
			return err
		}
		for line := range bytes.Lines(lines) {
			if seq > w.filter.AfterSeq && sel.hasAny(seq, seq+1) && bytes.Contains(line, sel.needle) {
				if err := record(seq, line); err != nil {
					return err
				}
			}
			seq++
		}
	}
	return nil
}

// hasAny reports whether a record in the range [from, to) may be selected.
func (s *selection) hasAny(from, to uint64) bool {
	i, _ := slices.BinarySearch(s.only, from)
	return s.only == nil || i < len(s.only) && s.only[i] < to
}

// selectFrom consults the summary. If the walk's counter accepts the segment, selectFrom passes it
// the counts and selects only the records that they leave out.
func (w *walk) selectFrom(f *sealedFile) (sel selection, err error) {
	filter := w.filter
	if filter.Node != "" && filter.Node != f.header.node {
		return sel, nil
	}
	groups, err := f.groups(filter)
	if err != nil || len(groups) == 0 {
		return sel, err
	}
	for _, g := range groups {
		sel.blocks |= g.Blocks
	}
	if filter.certificates {
		sel.blocks &= f.Certificates
	}
	if filter.RequestID != "" {
		sel.needle = appendMember(nil, `,"request_id":`, filter.RequestID)
		return sel, nil // the summary does not count by request
	}
	if filter.Key != "" {
		sel.needle = appendMember(nil, `,"key":`, filter.Key)
	} else {
		sel.needle = appendMember(nil, `,"principal":`, filter.Principal)
	}
	if w.counter == nil || filter.AfterSeq >= f.header.firstSeq || !w.counter.AcceptCounts(time.UnixMilli(f.minAt), time.UnixMilli(f.maxAt)) {
		return sel, nil
	}
	sel.only = []uint64{}
	for _, g := range groups {
		if g.Released > 0 {
			w.counter.AddReleased(g.Principal, g.Day, g.Released)
		}
		sel.only = append(sel.only, g.Unpaired...)
	}
	slices.Sort(sel.only)
	return sel, nil
}
