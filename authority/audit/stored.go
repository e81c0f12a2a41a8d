package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// CheckStorage returns an error if new records would not survive a restart. Unlike Err, it
// detects a deleted or replaced segment before the next record is written.
func (j *Journal) CheckStorage() error {
	j.mu.Lock()
	open, err := j.segment, j.trouble()
	j.mu.Unlock()
	if err != nil || open == nil {
		return err
	}
	return j.checkLinked(open)
}

// checkLinked fails if the open segment is no longer in the journal's directory. Writes to a
// deleted file still succeed.
func (j *Journal) checkLinked(open os.FileInfo) error {
	found, err := os.Stat(filepath.Join(j.dir, open.Name()))
	if os.IsNotExist(err) || err == nil && !os.SameFile(open, found) {
		return fmt.Errorf("%s was deleted, moved or replaced while the node was running", open.Name())
	}
	return err
}

// SegmentCreated returns the creation time in a segment's header.
func SegmentCreated(dir, name string) (time.Time, error) {
	h, err := firstLine(dir, segment{name: name, plain: true})
	return h.at, err
}
