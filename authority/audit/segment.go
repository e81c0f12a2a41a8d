package audit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// formatVersion is in each header. Readers refuse versions that they do not know.
const formatVersion = 1

const (
	segmentPrefix = "audit-"
	segmentSuffix = ".jsonl"
	partialSuffix = ".partial" // a segment that is being created; never part of the chain
)

// header is the first line of a segment. It is part of the chain: prev is the hash of the
// last line of the previous segment, and the first record contains the header's hash.
type header struct {
	node     string
	segment  uint64 // 1, 2, 3 ... without gaps
	firstSeq uint64 // seq of the first record that is, or will be, in this segment
	at       time.Time
	prev     hexHash
	hash     hexHash
}

// append encodes the header as a line and sets its hash.
func (h *header) append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, `{"chancery_audit":`...)
	dst = strconv.AppendUint(dst, formatVersion, 10)
	dst = appendMember(dst, `,"node":`, h.node)
	dst = appendNumber(dst, `,"segment":`, h.segment)
	dst = appendNumber(dst, `,"first_seq":`, h.firstSeq)
	dst = append(dst, `,"at":"`...)
	dst = appendInstant(dst, h.at)
	dst = append(dst, `","prev":"`...)
	dst = append(dst, h.prev[:]...)
	dst = append(dst, '"')
	dst, h.hash = appendHash(dst, start)
	return dst
}

func parseHeader(line []byte) (header, error) {
	var h header
	c := cursor{rest: line}
	c.literal(`{"chancery_audit":`)
	if v := c.number(); !c.failed && v != formatVersion {
		return h, fmt.Errorf("has audit format %d, this program reads format %d: use the program that wrote it", v, formatVersion)
	}
	h.node = c.member(`,"node":`)
	h.segment = c.optionalNumber(`,"segment":`)
	h.firstSeq = c.optionalNumber(`,"first_seq":`)
	c.literal(`,"at":`)
	h.at = c.instant()
	c.literal(`,"prev":`)
	prev := c.text()
	c.literal(`,"hash":`)
	c.text()
	c.literal(`}`)
	if c.failed || len(c.rest) > 0 || h.segment == 0 || h.firstSeq == 0 || len(prev) != len(h.prev) ||
		h.node == "" || len(h.node) > maxNodeBytes || !validInstant(h.at) {
		return h, errLineForm
	}
	copy(h.prev[:], prev)
	want := h.append(nil)
	return h, sameLine(line, want[:len(want)-1])
}

// segment is a file of the chain, identified by its name.
type segment struct {
	name     string // without sealedSuffix
	firstSeq uint64
	plain    bool // it was not sealed when it was listed
}

func (s segment) fileName() string {
	if s.plain {
		return s.name
	}
	return s.name + sealedSuffix
}

func segmentName(firstSeq uint64) string {
	return fmt.Sprintf("%s%020d%s", segmentPrefix, firstSeq, segmentSuffix)
}

// listSegments returns the segments of a directory in the order of the chain. It ignores
// files with other names.
func listSegments(dir string) ([]segment, error) {
	// One pass can miss both names of a segment that is being sealed. A second pass then finds
	// the sealed file.
	var list []segment
	for range 2 {
		found, err := readSegmentNames(dir)
		if err != nil {
			return nil, err
		}
		list = append(list, found...)
	}
	slices.SortFunc(list, func(a, b segment) int {
		// Of two files for one segment, the plain one comes first and is used.
		if order := cmp.Compare(a.firstSeq, b.firstSeq); order != 0 {
			return order
		}
		return strings.Compare(a.fileName(), b.fileName())
	})
	return slices.CompactFunc(list, func(a, b segment) bool { return a.firstSeq == b.firstSeq }), nil
}

func readSegmentNames(dir string) ([]segment, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list audit segments: %w", err)
	}
	var out []segment
	for _, f := range files {
		name, sealed := strings.CutSuffix(f.Name(), sealedSuffix)
		number, ok := strings.CutPrefix(name, segmentPrefix)
		if !ok || f.IsDir() {
			continue
		}
		if number, ok = strings.CutSuffix(number, segmentSuffix); !ok {
			continue
		}
		first, err := strconv.ParseUint(number, 10, 64)
		if err != nil || segmentName(first) != name {
			return nil, &BrokenError{File: f.Name(), Err: errors.New("has a name that no segment can have")}
		}
		out = append(out, segment{name, first, !sealed})
	}
	return out, nil
}

// removePartials deletes segments whose creation was interrupted by a crash. They were never
// part of the chain, so they contain no acknowledged record.
func removePartials(dir string) error {
	left, err := filepath.Glob(filepath.Join(dir, segmentPrefix+"*"+partialSuffix))
	if err != nil {
		return fmt.Errorf("list partial audit segments: %w", err)
	}
	for _, name := range left {
		if err := os.Remove(name); err != nil {
			return fmt.Errorf("remove partial audit segment: %w", err)
		}
	}
	return nil
}

// BrokenError says where the chain is broken. errors.Is(err, ErrBroken) is true for it.
type BrokenError struct {
	File string // base name of the segment
	Line int    // 1 = the header, 0 = the whole file
	Seq  uint64 // last valid sequence number before it
	Err  error
}

func (e *BrokenError) Error() string {
	return fmt.Sprintf("%v: %s line %d (after seq %d) %v", ErrBroken, e.File, e.Line, e.Seq, e.Err)
}

// Is makes errors.Is(err, ErrBroken) true.
func (e *BrokenError) Is(target error) bool { return target == ErrBroken }

// Unwrap returns the reason.
func (e *BrokenError) Unwrap() error { return e.Err }
