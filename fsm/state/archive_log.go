package state

import (
	"bytes"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// EventGrace is how long an event stays in the state. Retries and format upgrades read the
	// events of the last day.
	EventGrace = 2 * lifecycle.Day

	// LiveEvents is how many of the newest events stay regardless of their age, so that the
	// snapshots of a quiet cluster contain its whole log.
	LiveEvents = 2048

	// archiveStepBytes bounds the events that the leader archives in one entry.
	archiveStepBytes = 1 << 20
)

// archiveEvents moves the events before end, and the tree hashes that they completed. The head
// keeps the edge at end, which is all that appending and verifying later events needs.
func (x *tx) archiveEvents(head *archiveHead, a *lifecycle.Archive, end uint64) Outcome {
	start := head.LogStart
	if end <= start {
		return Outcome{}
	}
	if end-start > command.MaxArchiveEvents || x.coldGet(TableLog, number(end+LiveEvents-1)) == nil {
		return refuse(Invalid, a.ID.String(), "cannot archive events %d to %d: too many, or too recent", start, end-1)
	}
	last, err := ParseLeaf(x.coldGet(TableLog, number(end-1)))
	if err != nil {
		panic(&Corruption{Index: x.index, Err: err})
	}
	if x.clock <= last.At.Add(EventGrace) {
		return refuse(WaitNotPassed, a.ID.String(), "event %d is younger than %s", end-1, EventGrace)
	}
	edge, err := loadEdge(x.cold, end)
	if err != nil {
		panic(&Corruption{Index: x.index, Err: err})
	}
	x.expect(3 * int(end-start))
	x.moveRange(a, TableLog, start, end)
	x.moveRange(a, TableLogHashes, storedHashes(start), storedHashes(end))
	if a.Count == 0 {
		a.FirstEvent = start
	}
	a.Count, a.LastIndex = a.Count+end-start, last.Index
	head.LogStart, head.LogIndex, head.LogEdge = end, last.Index, nil
	for _, h := range edge {
		head.LogEdge = append(head.LogEdge, h[:]...)
	}
	return Outcome{}
}

func storedHashes(events uint64) uint64 { return uint64(tlog.StoredHashCount(int64(events))) }

func (x *tx) moveRange(a *lifecycle.Archive, t Table, start, end uint64) {
	rows := make([]archivedRow, 0, end-start)
	for n := start; n < end; n++ {
		rows = append(rows, archivedRow{number(n), x.coldGet(t, number(n))})
	}
	x.moveRows(a, t, rows)
}

// LogBase is the part of the Merkle tree that stands in for the archived events.
type LogBase struct {
	Size uint64      // number of archived events
	Edge []tlog.Hash // roots of the complete subtrees that cover them, the largest first
}

func (h *archiveHead) logBase() (LogBase, error) {
	base := LogBase{Size: h.LogStart}
	if len(h.LogEdge) != len(edgeIndexes(h.LogStart))*tlog.HashSize {
		return base, fmt.Errorf("the edge of %d archived events has %d bytes", h.LogStart, len(h.LogEdge))
	}
	for hash := range slices.Chunk(h.LogEdge, tlog.HashSize) {
		base.Edge = append(base.Edge, tlog.Hash(hash))
	}
	return base, nil
}

// ParseLogBase returns the LogBase in a row. ok is false for every row but one, which comes before
// the events in the order of Tables.
func ParseLogBase(t Table, key string, row []byte) (base LogBase, ok bool, err error) {
	if t != TableArchives || key != archiveHeadKey {
		return base, false, nil
	}
	var head archiveHead
	if err := command.Unmarshal(row, &head); err != nil {
		return base, false, err
	}
	base, err = head.logBase()
	return base, err == nil, err
}

// ArchivableEvents returns the range of events that can be archived at now. step is the end of the
// part that one entry should archive.
func (v *View) ArchivableEvents(now lifecycle.Instant) (start, step, end uint64, err error) {
	err = v.history(func(h *history) error {
		start = h.head.LogStart
		newest := max(v.Position().LogSize, start+LiveEvents) - LiveEvents
		end, err = h.searchEvents(start, newest, func(l *Leaf) bool { return now <= l.At.Add(EventGrace) })
		step = start
		for size := 0; step < min(end, start+command.MaxArchiveEvents) && size < archiveStepBytes; step++ {
			size += len(h.r.Get(TableLog, number(step)))
		}
		return err
	})
	return start, step, end, err
}

// EventSince returns the number of the first event that is not older than at. Event times may
// decrease by the few seconds that the clocks of two leaders differ.
func (v *View) EventSince(at lifecycle.Instant) (n uint64, err error) {
	err = v.history(func(h *history) (err error) {
		size, reached := v.Position().LogSize, func(l *Leaf) bool { return l.At >= at }
		live := min(h.head.LogStart, size)
		if n, err = h.searchEvents(live, size, reached); err != nil || n > live || live == 0 || at > v.Clock().Add(-EventGrace) {
			return err
		}
		// Search backwards file by file, so that a lost older file does not matter.
		for number := h.head.LogFiles; number > 0; number-- {
			a, err := h.file(lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: number})
			if err != nil {
				return err
			}
			if n, err = h.searchEvents(a.FirstEvent, a.FirstEvent+a.Count, reached); err != nil || n > a.FirstEvent {
				return err
			}
		}
		return nil
	})
	return n, err
}

// logFile returns the first log file that satisfies a predicate, which must hold for the last file
// and for all files after the result.
func (h *history) logFile(reached func(*lifecycle.Archive) bool) (*lifecycle.Archive, error) {
	lo, hi := uint64(1), h.head.LogFiles
	for lo < hi {
		mid := lo + (hi-lo)/2
		a, err := h.file(lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: mid})
		if err != nil {
			return nil, err
		}
		if reached(a) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return h.file(lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: lo})
}

func (h *history) fileOfEvent(n uint64) (*lifecycle.Archive, error) {
	return h.logFile(func(a *lifecycle.Archive) bool { return n < a.FirstEvent+a.Count })
}

// logRow returns a row of TableLog or TableLogHashes that was written with an event.
func (h *history) logRow(event uint64, t Table, key uint64) ([]byte, error) {
	if event >= h.head.LogStart {
		return h.r.Get(t, number(key)), nil
	}
	a, err := h.fileOfEvent(event)
	if err != nil {
		return nil, err
	}
	return h.get(a, t, number(key))
}

// searchEvents returns the first event in [lo, hi) that satisfies a monotonic predicate, or hi.
func (h *history) searchEvents(lo, hi uint64, reached func(*Leaf) bool) (uint64, error) {
	for lo < hi {
		mid := lo + (hi-lo)/2
		row, err := h.logRow(mid, TableLog, mid)
		if err != nil {
			return 0, err
		}
		leaf, err := ParseLeaf(row)
		if err != nil {
			return 0, fmt.Errorf("read leaf %d: %w", mid, err)
		}
		if reached(leaf) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return lo, nil
}

// eventAfter implements View.LeafAfter for a log of size events.
func (h *history) eventAfter(index, size uint64) (uint64, error) {
	if index == 0 {
		return 0, nil
	}
	lo, hi := h.head.LogStart, size
	if index < h.head.LogIndex {
		a, err := h.logFile(func(a *lifecycle.Archive) bool { return a.LastIndex > index })
		if err != nil {
			return 0, err
		}
		lo, hi = a.FirstEvent, min(size, a.FirstEvent+a.Count)
	}
	return h.searchEvents(min(lo, size), hi, func(l *Leaf) bool { return l.Index > index })
}

// events calls fn with the events from first on, archived or not, until fn returns false.
func (h *history) events(first uint64, fn func(n uint64, raw []byte) bool) error {
	for first < h.head.LogStart {
		a, err := h.fileOfEvent(first)
		if err != nil {
			return err
		}
		if more, err := h.eventsOfFile(a, first, fn); err != nil || !more {
			return err
		}
		first = a.FirstEvent + a.Count
	}
	h.r.Ascend(TableLog, number(first), func(key string, b []byte) bool { return fn(parseNumber(key), b) })
	return nil
}

func (h *history) eventsOfFile(a *lifecycle.Archive, first uint64, fn func(n uint64, raw []byte) bool) (more bool, err error) {
	manifest, err := h.blocks(a)
	if err != nil {
		return false, err
	}
	for i, b := range manifest {
		if b.Table != string(TableLog) || bytes.Compare(b.LastKey, []byte(number(first))) < 0 {
			continue
		}
		rows, err := h.blockRows(a, i)
		if err != nil {
			return false, err
		}
		for _, r := range rows {
			if n := parseNumber(r.key); n >= first && !fn(n, r.row) {
				return false, nil
			}
		}
	}
	return true, nil
}

// ReadHashes implements tlog.HashReader.
func (h *history) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	base, err := h.head.logBase()
	if err != nil {
		return nil, err
	}
	edge, out := edgeIndexes(base.Size), make([]tlog.Hash, len(indexes))
	for i, index := range indexes {
		if at := slices.Index(edge, index); at >= 0 {
			out[i] = base.Edge[at]
			continue
		}
		level, n := tlog.SplitStoredHashIndex(index)
		b, err := h.logRow(uint64(n+1)<<level-1, TableLogHashes, uint64(index))
		if err != nil {
			return nil, err
		}
		if len(b) != tlog.HashSize {
			return nil, fmt.Errorf("stored hash %d of the lifecycle log has %d bytes", index, len(b))
		}
		out[i] = tlog.Hash(b)
	}
	return out, nil
}
