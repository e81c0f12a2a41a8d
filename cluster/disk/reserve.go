package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
)

// Sizes of a reserve.
const (
	reserveBytes = 64 << 20 // enough for about ten thousand revocations with their log entries, state and audit records
	reserveShare = 16       // on a small file system, at most this part of it
	lowShare     = 4        // the disk counts as full when less than this part of a reserve is free
)

// reserveMu keeps a release from truncating a reserve that is being refilled, which would leave a hole.
var reserveMu sync.Mutex

// Reserve holds back space in the data directory, so that a node whose file system is full can
// still record revocations and other changes that take rights away. The reserve is released
// when space runs low or a write fails. From then on the disk counts as full, also after a restart,
// until there is room for the whole reserve again. Meanwhile the owner of a Reserve refuses
// all other changes.
//
// The file `reserve` stores this: at full length the space is held, and empty it was released.
// Without the file there has never been a reserve.
//
// A Reserve belongs to one goroutine. Others may only call Free.
type Reserve struct {
	path  string
	space func() (free, total uint64, err error)
	fill  func(f *os.File, sizeBytes int64) error
	full  bool
	free  atomic.Uint64
}

// OpenReserve returns the reserve of the directory. Call Tend before you use it.
func (d *Dir) OpenReserve() *Reserve {
	return &Reserve{path: d.path("reserve"), fill: allocate, space: func() (uint64, uint64, error) { return spaceOf(d.root) }}
}

// ReleaseReserveIfFull releases the reserve without waiting for the next Tend, which then reports
// the disk as full. It is safe for concurrent use.
func (d *Dir) ReleaseReserveIfFull() error { return d.OpenReserve().relieve() }

// relieve releases an existing reserve if the disk is full, so that the directory can be
// opened at all. It never creates one.
func (r *Reserve) relieve() error {
	reserveMu.Lock()
	defer reserveMu.Unlock()
	free, total, err := r.space()
	if err != nil {
		return fmt.Errorf("ask for free space: %w", err)
	}
	info, err := os.Stat(r.path)
	if size := reserveOf(total); err != nil || info.Size() == 0 || free >= size/lowShare {
		return nil // Tend reports a reserve that cannot be read
	}
	return r.release(uint64(info.Size()))
}

func reserveOf(total uint64) uint64 { return min(reserveBytes, total/reserveShare) }

// Full reports whether the disk counted as full at the last Tend.
func (r *Reserve) Full() bool { return r.full }

// Free returns the free bytes at the last Tend, without those that the reserve holds.
func (r *Reserve) Free() uint64 { return r.free.Load() }

// Tend releases the reserve if the disk is full, and creates it if there is room. It reports
// whether Full has changed.
func (r *Reserve) Tend() (changed bool, err error) {
	reserveMu.Lock()
	defer reserveMu.Unlock()
	free, total, err := r.space()
	if err != nil {
		return false, fmt.Errorf("ask for free space: %w", err)
	}
	r.free.Store(free)
	size := reserveOf(total)
	low := size / lowShare
	var held uint64
	info, err := os.Stat(r.path)
	switch {
	case err == nil:
		held = uint64(info.Size())
	case !errors.Is(err, fs.ErrNotExist):
		return false, fmt.Errorf("look at the reserve: %w", err)
	}
	was, known := r.full, err == nil
	switch {
	case free < low:
		r.full = true
		err = r.release(held)
	case held >= size:
		r.full = false
	case free >= size+2*low:
		if err = r.refill(int64(size)); err == nil {
			r.full = false
		}
	default:
		// There is some space, but not enough for a reserve. If none was ever created, the
		// disk does not count as full yet. If one was released, the space that is left is for
		// revocations only.
		r.full = known && held == 0
		err = nil
	}
	return was != r.full, err
}

// release frees the space of the reserve. It truncates the file, because that needs no space
// on any file system, while removing and creating it does. If there is no file, release
// creates an empty one, which records that the disk is full.
func (r *Reserve) release(held uint64) error {
	if held == 0 {
		if _, err := os.Stat(r.path); err == nil {
			return nil
		}
	}
	f, err := os.OpenFile(r.path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, FileMode)
	if err != nil {
		return fmt.Errorf("give the reserve up: %w", err)
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("give the reserve up: %w", err)
	}
	return nil
}

// refill creates the whole reserve or nothing.
func (r *Reserve) refill(sizeBytes int64) error {
	f, err := os.OpenFile(r.path, os.O_CREATE|os.O_WRONLY, FileMode)
	if err != nil {
		return fmt.Errorf("make the reserve: %w", err)
	}
	if err := r.fill(f, sizeBytes); err != nil {
		return errors.Join(fmt.Errorf("make the reserve: %w", err), f.Truncate(0), f.Close())
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("make the reserve: %w", err)
	}
	return nil
}

// writeZeros allocates space on file systems that have no other way.
func writeZeros(f *os.File, sizeBytes int64) error {
	zeros := make([]byte, 1<<20)
	for at := int64(0); at < sizeBytes; at += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), sizeBytes-at)], at); err != nil {
			return err
		}
	}
	return nil
}
