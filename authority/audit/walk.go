package audit

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
)

// walk reads segments line by line and checks the chain. It keeps one line in memory, or one
// block of a sealed segment.
type walk struct {
	ctx      context.Context // nil = the walk is never canceled
	filter   *Filter         // lets it skip parts of sealed segments; nil = it verifies them
	upTo     uint64          // no segment is begun after this record; 0 = no limit
	catalog  *catalog        // nil unless the journal is open
	counter  Visitor         // may accept counts instead of records; nil = it does not
	tolerate func(error)     // receives each ErrBroken; nil = the first one ends the walk
	blocks   blockBuffer

	dir  string
	done int // number of segments that were begun

	header header // of the segment being read
	head   hexHash
	seq    uint64 // of the last valid record
	first  uint64 // number of the first record to return

	from *place // where to begin in the first segment; nil = at its beginning
	at   *place // where visit has ended the walk; nil = it has not

	goodBytes int64 // size of the valid lines in the current segment
	tornBytes int64 // size of an incomplete last write after them
	scratch   []byte
}

// errStopWalk ends a walk early, without an error for the caller.
var errStopWalk = errors.New("stop")

// segments walks through the segments in order. It calls keep with each valid line, headers
// included, and visit with each record. keep may be nil.
func (w *walk) segments(list []segment, keep func([]byte) error, visit func(*Entry) error) error {
	for i, s := range list {
		if w.upTo != 0 && s.firstSeq > w.upTo && w.seq >= w.upTo {
			break
		}
		err := w.segment(s, i == len(list)-1, keep, visit)
		if w.tolerate != nil && errors.Is(err, errLinkBefore) {
			w.tolerate(err)
			w.done = 0
			err = w.segment(s, i == len(list)-1, keep, visit)
		}
		switch {
		case errors.Is(err, errStopWalk):
			return nil
		case w.filter != nil && w.done == 0 && errors.Is(err, ErrPruned):
			w.from = nil // as if the query had started a moment later
		case w.tolerate != nil && errors.Is(err, ErrBroken):
			w.tolerate(err)
			w.done, w.from = 0, nil
		case err != nil:
			return err
		}
	}
	return nil
}

func (w *walk) interrupted() error {
	if w.ctx == nil {
		return nil
	}
	return w.ctx.Err()
}

// segment reads one segment. It does not call keep for a sealed one.
func (w *walk) segment(s segment, last bool, keep func([]byte) error, visit func(*Entry) error) error {
	if err := w.interrupted(); err != nil {
		return err
	}
	if w.done > 0 && s.firstSeq > w.seq+1 {
		return missingBefore(s, w.seq+1)
	}
	f, err := openSegment(w.dir, s)
	if err != nil {
		return err
	}
	defer f.Close() // read only
	if f.sealed != nil {
		return w.sealedSegment(s, f, visit)
	}
	return w.plainSegment(s, f.file, last, keep, visit)
}

func (w *walk) plainSegment(s segment, f *os.File, last bool, keep func([]byte) error, visit func(*Entry) error) (err error) {
	r := bufio.NewReaderSize(f, maxLineBytes)
	w.goodBytes, w.tornBytes = 0, 0
	line := 1
	if at := w.from; at != nil {
		w.from, w.header, w.head, w.seq, w.first = nil, at.header, at.head, at.seq, at.seq+1
		if w.goodBytes, err = f.Seek(at.offset, io.SeekStart); err != nil {
			return fmt.Errorf("read audit segment %s: %w", s.name, err)
		}
		line = at.line + 1
	}
	for ; ; line++ {
		broken := func(why error) error { return &BrokenError{File: s.name, Line: line, Seq: w.seq, Err: why} }
		raw, err := r.ReadSlice('\n')
		switch {
		case last && line > 1 && bytes.IndexByte(raw, 0) >= 0:
			// Lines contain no zero byte: this is reserved space, or an incomplete write in
			// it.
			if w.tornBytes, err = torn(f, w.goodBytes); err != nil {
				return broken(err)
			}
			w.done++
			return nil
		case errors.Is(err, io.EOF) && line == 1:
			return broken(errors.New("is not there: the segment has no header"))
		case errors.Is(err, io.EOF) && len(raw) == 0:
			w.done++
			return nil
		case errors.Is(err, io.EOF) && last:
			w.tornBytes = int64(len(raw))
			w.done++
			return nil
		case errors.Is(err, io.EOF):
			return broken(errors.New("is incomplete, and another segment follows"))
		case errors.Is(err, bufio.ErrBufferFull):
			return broken(fmt.Errorf("is longer than %d bytes", maxLineBytes))
		case err != nil:
			return fmt.Errorf("read audit segment %s: %w", s.name, err)
		}
		if err := w.line(s, line, raw[:len(raw)-1], visit); err != nil {
			if errors.Is(err, errStopWalk) {
				w.at = &place{s.name, line, w.goodBytes + int64(len(raw)), w.header, w.head, w.seq}
				return err
			}
			return broken(err)
		}
		w.goodBytes += int64(len(raw))
		if keep != nil {
			if err := keep(raw); err != nil {
				return err
			}
		}
	}
}

var errHole = errors.New("is followed by neither lines nor reserved space: it was altered")

// torn examines the end of the last segment, after its last valid line. It returns the size
// of an incomplete write there, 0 if there is only reserved space.
//
// An incomplete write is the last one of the file and has at most maxCommitBytes. Each of its
// sectors is either on the disk or still zero. So the zeros begin at the start of a sector or
// of the write, and end at the end of a sector. Damaged bits in acknowledged lines look
// different. Somebody who can write to the disk can imitate an incomplete write and remove
// lines in this way, but could also shorten the file.
func torn(f io.ReaderAt, from int64) (int64, error) {
	rest := io.NewSectionReader(f, from, math.MaxInt64-from)
	head := make([]byte, maxCommitBytes)
	n, err := io.ReadFull(rest, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return 0, err
	}
	write := bytes.TrimRight(head[:n], "\x00")
	if err := onlyZeros(rest); err != nil {
		return 0, err
	}
	start := bytes.IndexByte(write, 0)
	if start < 0 {
		return int64(len(write)), nil // only the beginning was written, or nothing
	}
	if begin := from + int64(start); start > 0 && begin%sectorBytes != 0 {
		return 0, errHole
	}
	end := (from+int64(start))/sectorBytes*sectorBytes + sectorBytes - from
	if int64(len(write)) < end || len(bytes.TrimRight(write[start:end], "\x00")) > 0 {
		return 0, errHole
	}
	return int64(len(write)), nil
}

func onlyZeros(r io.Reader) error {
	for b := make([]byte, len(zeros)); ; {
		n, err := r.Read(b)
		switch {
		case !bytes.Equal(b[:n], zeros[:n]):
			return errHole
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// line checks one line and makes it the new head.
func (w *walk) line(s segment, number int, raw []byte, visit func(*Entry) error) error {
	if number == 1 {
		return w.readHeader(s, raw)
	}
	return w.record(raw, visit)
}

func (w *walk) record(raw []byte, visit func(*Entry) error) error {
	var e Entry
	var err error
	if e, w.scratch, err = parseLine(raw, w.scratch); err != nil {
		return err
	}
	switch {
	case e.Prev != string(w.head[:]):
		return errLinkLine
	case e.Seq != w.seq+1:
		return fmt.Errorf("has seq %d where %d was due", e.Seq, w.seq+1)
	case e.Node != w.header.node:
		return fmt.Errorf("is of node %q in a segment of node %q", e.Node, w.header.node)
	}
	w.seq = e.Seq
	copy(w.head[:], e.Hash)
	if visit == nil {
		return nil
	}
	return visit(&e)
}

func (w *walk) readHeader(s segment, raw []byte) error {
	h, err := parseHeader(raw)
	switch {
	case err != nil:
		return err
	case h.firstSeq != s.firstSeq:
		return fmt.Errorf("begins at seq %d, its file name says %d", h.firstSeq, s.firstSeq)
	}
	if w.done == 0 {
		// The starting point of the walk is not checked, unless it is the beginning of the
		// journal.
		if h.firstSeq == 1 && (h.prev != zeroHash || h.segment != 1) {
			return errors.New("is not the beginning that seq 1 must be")
		}
		w.first, w.seq = h.firstSeq, h.firstSeq-1
	} else if h.prev != w.head || h.firstSeq != w.seq+1 || h.segment != w.header.segment+1 {
		return errLinkBefore
	}
	w.header, w.head = h, h.hash
	return nil
}
