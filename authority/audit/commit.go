package audit

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// tail is the end of the chain. Only the committer uses it between Open and Close.
type tail struct {
	disk     disk
	file     file
	info     os.FileInfo // of file
	header   header
	seq      uint64
	hash     hexHash
	size     int64 // bytes of lines in the segment
	reserved int64 // size of its file: zeros follow the lines
	records  int   // records in the segment
	limit    int64 // size at which the next record goes to a new segment
	out      []byte
}

// run is the committer. It ends after Close, when the queue is empty.
//
// The first caller that a commit has released wakes it. Before it takes the queue, it lets
// all other goroutines run. Under load their records are then in the queue too, and share
// one sync. It does not yield after a commit for a single caller, because yielding wakes
// another thread and that caller would only wait longer.
func (j *Journal) run() {
	defer close(j.ended)
	for callers := 0; ; callers = j.commit() {
		select {
		case <-j.wake:
			if callers != 1 {
				runtime.Gosched()
			}
		case <-j.flush.C:
		case <-j.closing:
			j.flush.Stop()
			j.commit() // nothing is queued after closing was closed
			return
		}
	}
}

// commit writes and syncs everything that is queued and tells the callers. It returns how many
// of them were waiting.
func (j *Journal) commit() (callers int) {
	j.mu.Lock()
	batch, err := j.queue, j.failure
	j.queue, j.queued, j.async = j.spare[:0], 0, 0
	if j.armed {
		j.armed = false
		j.flush.Stop()
	}
	j.mu.Unlock()
	lost := 0
	var postponed []*waiter
	for rest := batch; len(rest) > 0; {
		n := chunk(rest)
		if err == nil {
			err = j.write(rest[:n])
		}
		for i, w := range rest[:n] {
			w.err = err
			switch {
			case !w.async:
				callers++
				w.done <- struct{}{}
			case isNoSpace(err) && !j.isClosing():
				postponed = append(postponed, w)
			default:
				if err != nil {
					lost += len(w.ends)
				}
				j.pool.Put(w)
			}
			rest[i] = nil
		}
		rest = rest[n:]
	}
	j.spare = batch
	j.requeue(postponed)
	if lost > 0 { // waiting callers got the error, but nobody else knows of these records
		j.log.Error("audit records of outcomes were lost", "node", j.node, "records", lost, "err", err)
	}
	return callers
}

// chunk returns how many of the waiters are written at once. This bounds the part of the file
// that a crash can leave incomplete, see torn.
func chunk(batch []*waiter) int {
	bytes := 0
	for i, w := range batch {
		if bytes += len(w.buf) + len(w.ends)*placeBytes; bytes > maxCommitBytes && i > 0 {
			return i
		}
	}
	return len(batch)
}

// write writes a batch to the disk. Any failure but a full disk disables the journal.
func (j *Journal) write(batch []*waiter) error {
	seq := j.tail.seq
	err := j.tail.append(batch, j)
	j.mu.Lock()
	if err == nil {
		j.headSeq, j.headHash = j.tail.seq, j.tail.hash
		j.segment = j.tail.info
		if j.tail.seq != seq {
			j.noSpace = nil
		}
		j.count(batch)
		j.mu.Unlock()
		return nil
	}
	if isNoSpace(err) {
		err = fmt.Errorf("%w until its disk has space: %w", ErrUnavailable, err)
		j.noSpace, j.noSpaceAt = err, time.Now()
		j.mu.Unlock()
		return err
	}
	// It is unknown what is on the disk, and a second fsync may succeed without having
	// written anything.
	err = fmt.Errorf("%w, free or replace its disk and start the node again: %w", ErrUnavailable, err)
	j.failure = err
	j.mu.Unlock()
	return err
}

// append chains, writes and syncs a batch: one write, one sync.
func (t *tail) append(batch []*waiter, j *Journal) error {
	if !slices.ContainsFunc(batch, func(w *waiter) bool { return len(w.ends) > 0 }) {
		// Only readers wait. Rotating now would make a header's hash the hash of the head.
		return nil
	}
	if t.file == nil || t.records > 0 && (t.size >= t.limit || j.rotateNext.Load()) {
		if err := t.rotate(j); err != nil {
			return err
		}
	}
	out, seq, hash := t.out[:0], t.seq, t.hash
	records := 0
	for _, w := range batch {
		w.seq = seq + 1
		from := 0
		for _, end := range w.ends {
			seq++
			out, hash = appendLine(out, seq, &hash, w.buf[from:end])
			from = end
		}
		records += len(w.ends)
	}
	if t.out = out; cap(out) > maxIdleBufferBytes {
		t.out = nil
	}
	// If the process or machine stops before the end of the sync, the file has a part of
	// out: a beginning after a killed process, any sectors after a stop of the machine.
	// After the restart, whole lines at its beginning count, and record actions that never
	// happened. The rest is dropped. No caller was told.
	if _, err := t.file.WriteAt(out, t.size); err != nil {
		return fmt.Errorf("write audit records: %w", t.undoWrite(err))
	}
	for _, w := range batch {
		if w.ahead {
			w.written <- struct{}{}
		}
	}
	if err := t.reserve(t.size + int64(len(out))); err != nil {
		return err
	}
	if err := j.observedSync(t.file); err != nil {
		return fmt.Errorf("sync audit records: %w", err)
	}
	if err := j.checkLinked(t.info); err != nil {
		return err
	}
	t.seq, t.hash = seq, hash
	t.size += int64(len(out))
	t.records += records
	return nil
}

// ObserveSyncs makes the journal call begin before each further sync of records, and end after it.
func (j *Journal) ObserveSyncs(begin func() (end func(succeeded bool))) { j.beginSync.Store(&begin) }

func (j *Journal) observedSync(f file) error {
	begin := j.beginSync.Load()
	if begin == nil {
		return f.Datasync()
	}
	end := (*begin)()
	err := f.Datasync()
	end(err == nil)
	return err
}

// reserve makes sure that zeros follow the lines, which end at size. Overwriting zeros that
// are already on the disk allocates nothing, so a sync is a single write and no commit of the
// file system's journal. The zeros for the next records are synced together with the lines
// before them.
func (t *tail) reserve(size int64) error {
	if size <= t.reserved {
		return nil
	}
	to := max(size, min((size/reserveBytes+1)*reserveBytes, t.limit))
	switch err := writeZeros(t.file, size, to); {
	case osfile.IsNoSpace(err): // the zeros only make syncs faster
	case err != nil:
		return fmt.Errorf("reserve audit space: %w", err)
	default:
		t.reserved = to
	}
	return nil
}

var zeros [64 << 10]byte

func writeZeros(f file, from, to int64) error {
	for from < to {
		n, err := f.WriteAt(zeros[:min(to-from, int64(len(zeros)))], from)
		if err != nil {
			return err
		}
		from += int64(n)
	}
	return nil
}

// rotate ends the segment, whose lines are all synced, and begins the next. After a crash
// during rotate, the last segment is either the old one, perhaps with reserved space and a
// partial new file that Open removes, or a new one with a header and no record. Only the last
// segment has reserved space.
func (t *tail) rotate(j *Journal) error {
	h := header{
		node:     j.node,
		segment:  t.header.segment + 1,
		firstSeq: t.seq + 1,
		at:       j.clock(),
		prev:     t.hash,
	}
	line := h.append(nil)
	if err := t.end(); err != nil {
		return fmt.Errorf("end audit segment: %w", err)
	}
	path := filepath.Join(j.dir, segmentName(h.firstSeq))
	if err := t.begin(path, line); err != nil {
		return fmt.Errorf("begin audit segment: %w", t.undoBegin(path, err))
	}
	t.header, t.hash, t.records = h, h.hash, 0
	j.rotateNext.Store(false)
	return nil
}

// end removes the reserved space of a segment before another one follows, and syncs it.
func (t *tail) end() error {
	if t.file == nil {
		return nil
	}
	err := t.shrink()
	if err == nil {
		err = t.file.Datasync()
	}
	return errors.Join(err, t.close())
}

// shrink removes the reserved space.
func (t *tail) shrink() error {
	if t.file == nil {
		return nil
	}
	return t.file.Truncate(t.size)
}

func (t *tail) close() error {
	if t.file == nil {
		return nil
	}
	f := t.file
	t.file = nil
	return f.Close()
}

// begin writes the first lines of a segment under a temporary name, syncs them and renames
// the file. A segment therefore always has a complete header.
func (t *tail) begin(path string, lines []byte) error {
	f, err := t.disk.create(path + partialSuffix)
	if err != nil {
		return err
	}
	t.file, t.size, t.reserved = f, int64(len(lines)), 0
	if _, err = f.WriteAt(lines, 0); err == nil {
		err = t.reserve(t.size)
	}
	if err == nil {
		err = f.Datasync()
	}
	if err == nil {
		err = t.disk.rename(path+partialSuffix, path)
	}
	if err == nil {
		t.info, err = os.Stat(path)
	}
	if err != nil {
		t.file = nil
		f.Close() // the first error is the one to report
	}
	return err
}
