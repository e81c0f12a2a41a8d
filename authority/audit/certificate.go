package audit

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"time"
)

// The intent to sign a certificate names it in Detail. After a crash, the node finds there
// what it may have signed and never recorded in the log. From time to time it writes a Settled
// record, so that it does not have to read the whole journal for that.

const (
	certificateIntent = "certificate " // serial, " until ", end, and maybe more after ": "
	certificateUntil  = " until "
)

// CertificateDetail returns the Detail of the intent to sign a certificate. shown is how the
// caller identified itself, "" if there is nothing to say.
func CertificateDetail(serial string, until time.Time, shown string) string {
	s := certificateIntent + serial + certificateUntil + until.UTC().Format(time.RFC3339)
	if shown != "" {
		s += ": " + shown
	}
	return s
}

// Certificate returns the serial number and the end of the certificate that a record announces.
// ok is false for other records.
func (r *Record) Certificate() (serial string, until time.Time, ok bool) {
	rest, ok := strings.CutPrefix(r.Detail, certificateIntent)
	if !ok || r.Kind != SignIntent {
		return "", until, false
	}
	serial, rest, _ = strings.Cut(rest, certificateUntil)
	end, _, _ := strings.Cut(rest, ": ")
	until, err := time.Parse(time.RFC3339, end)
	return serial, until, err == nil
}

// SettledUpTo returns a record which says that the log knows every certificate that the journal
// announces up to a sequence number.
func SettledUpTo(seq uint64) Record {
	return Record{Kind: Settled, Allowed: true, Index: seq}
}

// Unsettled returns the records that announce certificates after the newest Settled record. It
// includes everything that was appended before the call.
func (j *Journal) Unsettled() iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		j.settle()
		unsettled(j.dir, j.Head().Seq, j.Query)(yield)
	}
}

// Unsettled is Journal.Unsettled for the directory of a node that is stopped.
func Unsettled(dir string) iter.Seq2[Entry, error] {
	return unsettled(dir, math.MaxUint64, func(f Filter) iter.Seq2[Entry, error] { return Query(dir, f) })
}

func unsettled(dir string, upTo uint64, query func(Filter) iter.Seq2[Entry, error]) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		after, err := settledUpTo(dir, upTo)
		if err != nil {
			yield(Entry{}, err)
			return
		}
		for e, err := range query(Filter{AfterSeq: after, certificates: true}) {
			if _, _, ok := e.Certificate(); err == nil && !ok {
				continue
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// settledUpTo finds the newest Settled record before upTo, in the newest segment that has one.
func settledUpTo(dir string, upTo uint64) (seq uint64, err error) {
	list, err := listSegments(dir)
	if err != nil || upTo == 0 {
		return 0, err
	}
	for i, s := range slices.Backward(list) {
		seq, found, err := lastSettled(dir, s, i == len(list)-1, upTo)
		if err != nil {
			return 0, fmt.Errorf("look for certificates that were being signed: %w", err)
		}
		if found {
			return seq, nil
		}
	}
	return 0, nil
}

// lastSettled returns the Index of the last Settled record in a segment.
func lastSettled(dir string, s segment, last bool, upTo uint64) (seq uint64, found bool, err error) {
	f, err := openSegment(dir, s)
	if err != nil {
		return 0, false, err
	}
	defer f.Close() // read only
	if f.sealed != nil {
		if f.sealed.Settled == nil {
			return 0, false, nil
		}
		return *f.sealed.Settled, true, nil
	}
	w := &walk{dir: dir}
	err = w.plainSegment(s, f.file, last, nil, func(e *Entry) error {
		if e.Kind == Settled {
			seq, found = e.Index, true
		}
		if e.Seq >= upTo {
			return errStopWalk
		}
		return nil
	})
	if errors.Is(err, errStopWalk) {
		err = nil
	}
	return seq, found, err
}
