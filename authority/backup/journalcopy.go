package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/audit"
)

// lostPrefix starts the names of journal copies whose records the node no longer has.
const lostPrefix = "lost-"

// segmentEndBytes covers the chain hash of a segment's last record, which depends on all others.
const segmentEndBytes = 256

// hashSegmentEnd identifies the first size bytes of a segment without reading all of them.
func hashSegmentEnd(segment io.ReaderAt, size int64) ([]byte, error) {
	end := make([]byte, min(size, segmentEndBytes))
	if _, err := segment.ReadAt(end, size-int64(len(end))); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(end)
	return sum[:], nil
}

// segmentContains reports whether a segment still has every record of an earlier copy. It
// does not after a truncation or a rollback of the disk.
func (s *Service) segmentContains(segment io.ReaderAt, name string, copied Note) (bool, error) {
	if copied.SegmentSize <= 0 { // written by an older release
		created, err := audit.SegmentCreated(s.Journal, name)
		return created.UnixMilli() <= int64(copied.At), err
	}
	end, err := hashSegmentEnd(segment, copied.SegmentSize)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return bytes.Equal(end, copied.SegmentEnd), err
}

// preserveCopies renames this node's journal copies from first on. It renames first last, so
// that the next backup finishes an interrupted run.
func (s *Service) preserveCopies(first string) error {
	files, err := os.ReadDir(s.Dir)
	if err != nil {
		return err
	}
	prefix := lostPrefix + s.Clock().UTC().Format(nameTime) + "-"
	for _, f := range slices.Backward(files) {
		name := f.Name()
		if name < first || !strings.HasSuffix(name, suffix) || journalOf(name) != journalOf(first) {
			continue
		}
		kept := filepath.Join(s.Dir, prefix+name)
		if err := os.Rename(filepath.Join(s.Dir, name), kept); err != nil {
			return err
		}
		s.Log.Warn("keeping the backup of audit records that this node has lost", "file", kept)
		s.announce(kept)
	}
	return nil
}
