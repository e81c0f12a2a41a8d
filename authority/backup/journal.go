package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// copyJournal copies the segments of the audit journal that are not in the directory yet. The
// last one still grows, so its copy is replaced each time until the segment is closed. The copy
// of a closed segment is replaced once more, by the smaller sealed file.
func (s *Service) copyJournal(ctx context.Context, c *lifecycle.Cluster, to []age.Recipient) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("copy the audit journal to %s: %w", s.Dir, err)
		}
		if ctx.Err() == nil {
			s.troubles.set(&s.troubles.journal, err)
		}
	}()
	names, err := audit.SegmentNames(s.Journal)
	if err == nil {
		err = s.identifyJournal(names, c)
	}
	if err != nil {
		return err
	}
	var damage error // must not keep later segments from being copied
	for i, name := range names {
		written, err := s.copySegment(ctx, c, to, segmentCopy{name: name, open: i == len(names)-1})
		switch {
		case errors.Is(err, audit.ErrPruned): // BackUpSegments has copied it
		case errors.Is(err, audit.ErrBroken):
			damage = cmp.Or(damage, err)
		case err != nil:
			return err
		case written:
			s.announce(s.copyPath(name, c))
		}
	}
	return damage
}

// segmentCopy is a request to copy a segment.
type segmentCopy struct {
	name  string
	open  bool // the segment may still grow
	force bool // write the copy even if it is up to date
}

func (s *Service) copySegment(ctx context.Context, c *lifecycle.Cluster, to []age.Recipient, req segmentCopy) (written bool, err error) {
	segment, err := audit.OpenSegment(s.Journal, req.name)
	if err != nil {
		return false, err
	}
	defer segment.Close() // read only
	size, lastHash, sealed := segment.Sealed()
	path := s.copyPath(req.name, c)
	if was, err := noteOf(path); err == nil && was.Kind == Journal {
		intact := sealed && was.SealedHash == lastHash
		if !intact {
			intact, err = s.segmentContains(segment, req.name, was)
		}
		if err == nil && !intact {
			err = s.preserveCopies(filepath.Base(path))
		}
		if err != nil {
			return false, err
		}
		if intact && !was.Open && !req.open && !req.force && (!sealed || was.SealedHash != "") {
			return false, nil
		}
	}
	var content bytes.Buffer
	if err := segment.Copy(&content); err != nil {
		return false, err
	}
	var lines io.ReaderAt = segment
	if !sealed {
		lines, size = bytes.NewReader(content.Bytes()), int64(content.Len())
	}
	note := Note{Kind: Journal, Cluster: c.ID, Node: s.Node, At: lifecycle.Instant(s.Clock().UnixMilli()), Open: req.open, SegmentSize: size, SealedHash: lastHash}
	if note.SegmentEnd, err = hashSegmentEnd(lines, size); err != nil {
		return false, fmt.Errorf("%s: %w", req.name, err)
	}
	_, err = s.write(ctx, path, to, note, func(w io.Writer) error {
		_, err := io.Copy(w, struct{ io.Reader }{&content}) // in pieces, because w throttles between writes
		return err
	})
	return err == nil, err
}

// BackUpSegments prepares closed segments for deletion. It returns nil only if it has written and
// verified a new copy of each, and the hook, if there is one, has succeeded for all of them.
//
// It does not rely on earlier copies. A node cannot decrypt them to check them, and they may
// predate the hook or the current recipients.
func (s *Service) BackUpSegments(ctx context.Context, names []string) error {
	paths, err := s.rewriteCopies(ctx, names)
	if err != nil || len(s.Hook) == 0 {
		return err
	}
	for batch := range slices.Chunk(paths, maxHookFiles) {
		if err := s.upload(ctx, batch); err != nil {
			return fmt.Errorf("the backup hook failed: %w", err)
		}
	}
	return nil
}

func (s *Service) rewriteCopies(ctx context.Context, names []string) (paths []string, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	c, to, err := s.recipients(s.Ledger.View())
	if err != nil {
		return nil, err
	}
	all, err := audit.SegmentNames(s.Journal)
	if err == nil {
		err = s.identifyJournal(all, c)
	}
	if err != nil {
		return nil, fmt.Errorf("read the audit journal: %w", err)
	}
	for _, name := range names {
		if _, err := s.copySegment(ctx, c, to, segmentCopy{name: name, force: true}); err != nil {
			return nil, fmt.Errorf("copy the audit journal to %s: %w", s.Dir, err)
		}
		paths = append(paths, s.copyPath(name, c))
	}
	return paths, nil
}

// retryJournal copies the journal after a backup whose copy of it failed.
func (s *Service) retryJournal(ctx context.Context) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	c, to, err := s.recipients(s.Ledger.View())
	if err != nil {
		return err
	}
	return s.copyJournal(ctx, c, to)
}

// Parts of the name of a segment.
const (
	segmentPrefix = "audit-"
	segmentSuffix = ".jsonl"
)
