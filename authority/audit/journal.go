package audit

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/requesttime"
)

// Options configure a journal.
type Options struct {
	Node         string           // label written into each record, 1 to 64 bytes
	Clock        func() time.Time // wall time of records; time.Now when nil
	Logger       *slog.Logger     // slog.Default when nil
	SegmentBytes int64            // size at which a new segment begins; 16 MiB when 0
	FlushDelay   time.Duration    // the longest that AppendAsync lets a record wait for a sync; 1 s when 0
	QueryWait    time.Duration    // the longest that Query waits for queued records to be synced; FlushDelay when 0

	// ReleaseReserve frees reserved disk space. If it is set, a write of records that finds the
	// disk full calls it and is retried once.
	ReleaseReserve func() error

	disk disk // tests only
}

// Journal is an open audit journal. Its methods may be called from any goroutine.
type Journal struct {
	dir   string
	node  string
	clock func() time.Time
	log   *slog.Logger
	delay time.Duration

	queryWait time.Duration

	wake    chan struct{} // capacity 1: the queue is not empty
	closing chan struct{}
	ended   chan struct{} // the committer has returned
	pool    sync.Pool     // of *waiter
	pages   pages

	disk        disk
	catalog     catalog
	maintenance sync.Mutex  // held while Seal or Prune changes the directory
	rotateNext  atomic.Bool // the next record starts a new segment

	beginSync atomic.Pointer[func() func(bool)] // see ObserveSyncs

	// mu guards what callers and the committer share. Nobody holds it during I/O.
	mu        sync.Mutex
	queue     []*waiter
	queued    int  // records in queue
	async     int  // records in queue that nobody waits for
	armed     bool // the flush timer is running
	flush     *time.Timer
	failure   error // set once: the journal is broken or closed
	noSpace   error // of the last write, if it found the disk full
	noSpaceAt time.Time
	headSeq   uint64 // of the last synced record
	headHash  hexHash
	segment   os.FileInfo     // the file of the last synced record; nil before the first
	opened    Head            // last record on the disk when the journal was opened
	uses      map[string]*Use // by kid, since the journal was opened

	// Only the committer uses spare and tail.
	spare []*waiter // the queue of the previous commit, to use again
	tail  tail
	lock  io.Closer
}

// waiter is one call of Append, AppendBatch or AppendAsync in the queue.
type waiter struct {
	buf   []byte // encoded bodies, concatenated
	ends  []int  // end of each body in buf
	uses  []use  // uses of key pairs among the records
	async bool
	ahead bool          // the caller is told when the records are written, and again when they are synced
	seq   uint64        // of the first record, set by the committer
	err   error         // set by the committer
	done  chan struct{} // capacity 1, so that the committer never waits for a caller that has left

	written chan struct{} // capacity 1; for ahead
}

// Append records r and returns its sequence number when the record is on the
// disk. When ctx ends first the record may or may not have been written; the
// caller must not act on it.
func (j *Journal) Append(ctx context.Context, r Record) (uint64, error) {
	w := j.waiter()
	if err := j.encode(w, &r); err != nil {
		j.pool.Put(w)
		return 0, err
	}
	return j.wait(ctx, w)
}

// AppendBatch writes all records with consecutive numbers and one sync, and returns the first
// number. After an error, the caller must not act on any of them.
func (j *Journal) AppendBatch(ctx context.Context, rs []Record) (uint64, error) {
	if err := checkBatch(rs); err != nil {
		return 0, err
	}
	w := j.waiter()
	for i := range rs {
		r := rs[i]
		if err := j.encode(w, &r); err != nil {
			j.pool.Put(w)
			return 0, err
		}
	}
	return j.wait(ctx, w)
}

func checkBatch(rs []Record) error {
	if len(rs) == 0 || len(rs) > maxBatchRecords {
		return fmt.Errorf("%w: a batch has 1 to %d records, not %d", ErrInvalid, maxBatchRecords, len(rs))
	}
	return nil
}

// Begin writes records, with consecutive numbers, and returns while they are being synced. The
// caller may act then: the records survive a killed process. It must not answer anybody before
// synced has returned nil, because a stop of the machine may lose them until then.
func (j *Journal) Begin(ctx context.Context, rs ...Record) (synced func(context.Context) error, err error) {
	defer requesttime.Begin(ctx, requesttime.Journal).End()
	if err := checkBatch(rs); err != nil {
		return nil, err
	}
	w := j.waiter()
	w.ahead = true
	for i := range rs {
		if err := j.encode(w, &rs[i]); err != nil {
			j.pool.Put(w)
			return nil, err
		}
	}
	if err := j.enqueue(w); err != nil {
		j.pool.Put(w)
		return nil, err
	}
	select {
	case <-w.written:
		return func(ctx context.Context) error { return j.synced(ctx, w) }, nil
	case <-w.done: // it failed, or the sync was faster than this goroutine
		err := w.err
		j.pool.Put(w)
		return func(context.Context) error { return nil }, err
	case <-ctx.Done():
		return nil, fmt.Errorf("write audit record: %w", ctx.Err())
	}
}

// synced waits for the sync of records that are written.
func (j *Journal) synced(ctx context.Context, w *waiter) error {
	defer requesttime.Begin(ctx, requesttime.Journal).End()
	select {
	case <-w.done: // mostly, because the caller has done something meanwhile
	default:
		select {
		case <-w.done:
		case <-ctx.Done():
			return fmt.Errorf("wait for audit sync: %w", ctx.Err())
		}
	}
	err := w.err
	j.pool.Put(w)
	return err
}

// AppendAsync queues a record without waiting, such as the outcome of a decision that is
// already on the disk. It is written with the next sync, at the latest after
// Options.FlushDelay. After ErrBusy or ErrUnavailable it was not queued. A crash may lose
// queued records.
func (j *Journal) AppendAsync(r Record) error {
	w := j.waiter()
	w.async = true
	err := j.encode(w, &r)
	if err == nil {
		err = j.enqueue(w)
	}
	if err != nil {
		j.pool.Put(w)
	}
	return err
}

// settle waits until earlier records are on the disk or have failed, but no longer than a
// record may wait.
func (j *Journal) settle() {
	w := j.waiter()
	if j.enqueue(w) != nil {
		j.pool.Put(w)
		return // the journal is closed or broken, so nothing more will be written
	}
	patience := time.NewTimer(j.queryWait)
	defer patience.Stop()
	select {
	case <-w.done:
		j.pool.Put(w)
	case <-patience.C: // the committer still holds w
	}
}

// Head returns the last line that is on the disk. Seq is 0 if there is no record yet.
func (j *Journal) Head() Head {
	j.mu.Lock()
	defer j.mu.Unlock()
	return Head{Seq: j.headSeq, Hash: string(j.headHash[:])}
}

// Err returns why the journal does not work, nil if it does.
func (j *Journal) Err() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.trouble()
}

// Close writes what is queued, refuses new records and unlocks the directory. It returns
// the error that disabled the journal, if there was one.
func (j *Journal) Close() error {
	j.mu.Lock()
	select {
	case <-j.closing:
		j.mu.Unlock()
		<-j.ended
		return nil
	default:
	}
	close(j.closing)
	j.mu.Unlock()
	<-j.ended // the committer drains the queue first

	j.mu.Lock()
	defer j.mu.Unlock()
	err := j.failure
	if err == nil {
		j.failure = ErrClosed
		// This is not synced. If a crash restores the reserved space, Open ignores it.
		if cerr := j.tail.shrink(); cerr != nil {
			err = fmt.Errorf("give reserved audit space back: %w", cerr)
		}
	}
	if cerr := j.tail.close(); err == nil && cerr != nil {
		err = fmt.Errorf("close audit segment: %w", cerr)
	}
	if cerr := j.lock.Close(); err == nil && cerr != nil {
		err = fmt.Errorf("release audit lock: %w", cerr)
	}
	return err
}

func (j *Journal) waiter() *waiter {
	w := j.pool.Get().(*waiter)
	w.buf, w.ends, w.uses, w.async, w.ahead, w.seq, w.err = w.buf[:0], w.ends[:0], w.uses[:0], false, false, 0, nil
	select {
	case <-w.written: // of a former caller that saw the sync first
	default:
	}
	return w
}

// encode appends r's body to w, in the caller's goroutine.
func (j *Journal) encode(w *waiter, r *Record) error {
	if r.At.IsZero() {
		r.At = j.clock()
	}
	r.fit()
	if err := r.check(); err != nil {
		return err
	}
	w.buf = appendBody(w.buf, r, j.node)
	w.ends = append(w.ends, len(w.buf))
	if r.countable() {
		w.uses = append(w.uses, use{r.Kind, r.Key, r.Version, r.KID, r.At, IsTestVerb(r.Verb)})
	}
	return nil
}

func (j *Journal) wait(ctx context.Context, w *waiter) (uint64, error) {
	defer requesttime.Begin(ctx, requesttime.Journal).End()
	if err := ctx.Err(); err != nil {
		j.pool.Put(w)
		return 0, fmt.Errorf("append audit record: %w", err)
	}
	if err := j.enqueue(w); err != nil {
		j.pool.Put(w)
		return 0, err
	}
	select {
	case <-w.done:
	case <-ctx.Done():
		// The committer still uses w, so it cannot be returned to the pool.
		return 0, fmt.Errorf("wait for audit sync: %w", ctx.Err())
	}
	seq, err := w.seq, w.err
	j.pool.Put(w)
	return seq, err
}

// enqueue adds w to the queue and wakes the committer.
func (j *Journal) enqueue(w *waiter) error {
	n := len(w.ends)
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.failure != nil {
		return j.failure
	}
	select {
	case <-j.closing:
		return ErrClosed
	default:
	}
	if j.queued+n > maxQueuedRecords || w.async && j.async+n > maxQueuedAsync {
		return ErrBusy
	}
	j.queue = append(j.queue, w)
	j.queued += n
	if !w.async {
		j.signal()
		return nil
	}
	j.async += n
	if j.async >= maxQueuedAsync/2 {
		j.signal()
	} else if !j.armed {
		j.armed = true
		j.flush.Reset(j.delay)
	}
	return nil
}

// signal wakes the committer, or makes it run again if it is working.
func (j *Journal) signal() {
	select {
	case j.wake <- struct{}{}:
	default: // a signal is already waiting
	}
}
