package audit

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
)

// catalog caches a few facts about each sealed file of an open journal. A nil catalog is empty
// and stores nothing.
type catalog struct {
	mu    sync.Mutex
	files map[uint64]catalogEntry // by the segment's first sequence number
}

type catalogEntry struct {
	stamp   fileStamp // of the file that the other fields describe
	lastSeq uint64
	maxAt   int64
	checked bool  // its checksum was verified
	damage  error // found by any reader
}

func (c *catalog) get(firstSeq uint64) (catalogEntry, bool) {
	if c == nil {
		return catalogEntry{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.files[firstSeq]
	return e, ok
}

func (c *catalog) put(firstSeq uint64, e catalogEntry) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files == nil {
		c.files = map[uint64]catalogEntry{}
	}
	if old := c.files[firstSeq]; old.stamp != e.stamp || old.damage == nil || e.checked {
		c.files[firstSeq] = e
	}
}

func (c *catalog) remove(firstSeq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.files, firstSeq)
}

// noteDamage stores err if it says that the named file itself is broken.
func (c *catalog) noteDamage(firstSeq uint64, stamp fileStamp, err error, name string) {
	if broken, ok := errors.AsType[*BrokenError](err); ok && broken.File == name && !errors.Is(err, errLinkBefore) {
		c.put(firstSeq, catalogEntry{stamp: stamp, damage: err})
	}
}

// admit returns an error if the sealed file f is known to be damaged. It verifies a file that has
// changed since it was last seen, because sealed files never change. With checksum, it also
// verifies the checksum of a file that it has not checked before.
func (c *catalog) admit(s segment, f *segmentFile, checksum bool) (err error) {
	known, seen := c.get(s.firstSeq)
	switch {
	case seen && known.stamp != f.stamp:
		checksum, err = true, f.sealed.verify(nil)
	case seen && (known.damage != nil || known.checked || !checksum):
		return known.damage
	case checksum:
		err = f.sealed.verifyChecksum()
	}
	if err != nil {
		c.noteDamage(s.firstSeq, f.stamp, err, f.name)
		return err
	}
	c.put(s.firstSeq, catalogEntry{stamp: f.stamp, lastSeq: f.sealed.lastSeq(), maxAt: f.sealed.maxAt, checked: checksum})
	return nil
}

// describe returns the entry of a sealed segment, from the cache if possible.
func (c *catalog) describe(dir string, s segment) (catalogEntry, error) {
	if e, ok := c.get(s.firstSeq); ok {
		return e, e.damage
	}
	f, err := openSegment(dir, s)
	if err != nil {
		return catalogEntry{}, err
	}
	defer f.Close() // read only
	return catalogEntry{lastSeq: f.sealed.lastSeq(), maxAt: f.sealed.maxAt}, c.admit(s, f, false)
}

// CheckSealed returns ErrBroken for the first sealed segment that is missing or altered. It reads
// each file once after Open and again when it changes, and sleeps for pause after each such file.
// It also returns damage that a search or Verify has found.
func (j *Journal) CheckSealed(ctx context.Context, pause time.Duration) error {
	list, err := listSegments(j.dir)
	if err != nil || len(list) == 0 {
		return err
	}
	if err := checkStart(j.dir, list[0]); err != nil {
		return err
	}
	for i, s := range list[:len(list)-1] {
		if s.plain {
			continue // Seal checks it
		}
		err := j.checkSealed(ctx, s, list[i+1], pause)
		if err != nil && !errors.Is(err, ErrPruned) {
			return err
		}
	}
	return ctx.Err()
}

func (j *Journal) checkSealed(ctx context.Context, s, next segment, pause time.Duration) error {
	known, _ := j.catalog.get(s.firstSeq)
	info, err := os.Stat(filepath.Join(j.dir, s.fileName()))
	if err == nil && stampOf(info) == known.stamp && (known.damage != nil || known.checked && known.lastSeq+1 == next.firstSeq) {
		return known.damage
	}
	f, err := openSegment(j.dir, s)
	if err != nil {
		return err
	}
	defer f.Close() // read only
	if after := f.sealed.end().seq; after < next.firstSeq {
		return missingBefore(next, after)
	}
	if err := checkLink(j.dir, s, next); err != nil {
		return err
	}
	if err := j.catalog.admit(s, f, true); err != nil {
		return err
	}
	background.Sleep(ctx, pause)
	return ctx.Err()
}
