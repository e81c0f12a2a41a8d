package audit

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// reportNoSpaceFor is how long Err reports a full disk if no further write is tried. It must expire,
// because a node that is not ready may get no request that would show that there is space again.
const reportNoSpaceFor = 30 * time.Second

// A noSpaceError is a write that found the disk full, and has left no trace in the journal.
type noSpaceError struct{ error }

func (e noSpaceError) Unwrap() error { return e.error }

func isNoSpace(err error) bool {
	_, ok := errors.AsType[noSpaceError](err)
	return ok
}

// undoWrite removes the part of a batch that was written before err, if the disk is full.
func (t *tail) undoWrite(err error) error {
	if !osfile.IsNoSpace(err) {
		return err
	}
	t.reserved = 0
	if undoErr := errors.Join(t.shrink(), t.file.Datasync()); undoErr != nil {
		return errors.Join(err, undoErr)
	}
	return noSpaceError{err}
}

// undoBegin removes the unfinished segment that err has left, if the disk is full.
func (t *tail) undoBegin(path string, err error) error {
	if !osfile.IsNoSpace(err) {
		return err
	}
	if undoErr := t.disk.remove(path + partialSuffix); undoErr != nil && !errors.Is(undoErr, fs.ErrNotExist) {
		return errors.Join(err, undoErr)
	}
	return noSpaceError{err}
}

// requeue puts records that no caller waits for back in front of the queue, so that a full disk does
// not lose them.
func (j *Journal) requeue(postponed []*waiter) {
	if len(postponed) == 0 {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.queue = slices.Insert(j.queue, 0, postponed...)
	for _, w := range postponed {
		j.queued += len(w.ends)
		j.async += len(w.ends)
	}
	j.armed = true
	j.flush.Reset(j.delay)
}

func (j *Journal) isClosing() bool {
	select {
	case <-j.closing:
		return true
	default:
		return false
	}
}

// trouble returns why the journal does not work, or nil. The caller holds mu.
func (j *Journal) trouble() error {
	if j.failure == nil && j.noSpace != nil && time.Since(j.noSpaceAt) < reportNoSpaceFor {
		return j.noSpace
	}
	return j.failure
}

// reserveDisk releases reserved space and retries when the disk is full. It never retries a sync.
type reserveDisk struct {
	disk
	release func() error
}

func (d reserveDisk) create(path string) (file, error) {
	var f file
	err := osfile.RetryIfFull(d.release, func() (err error) {
		f, err = d.disk.create(path)
		return err
	})
	if err != nil {
		return nil, err
	}
	return reserveFile{f, d.release}, nil
}

type reserveFile struct {
	file
	release func() error
}

func (f reserveFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = osfile.RetryIfFull(f.release, func() (err error) {
		n, err = f.file.WriteAt(p, offset)
		return err
	})
	return n, err
}
