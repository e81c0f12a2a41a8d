package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"filippo.io/age"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// copyJournal copies the segments of the audit journal that are not in the directory yet. The
// last one still grows, so its copy is replaced each time until the segment is closed.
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
	if err != nil {
		return err
	}
	for i, name := range names {
		path := filepath.Join(s.Dir, journalPrefix+strings.TrimSuffix(strings.TrimPrefix(name, segmentPrefix), segmentSuffix)+tail(s.Node, c.ID))
		if was, err := noteOf(path); err == nil && was.Kind == Journal {
			intact, err := s.segmentContains(name, was)
			if err == nil && !intact {
				err = s.preserveCopies(filepath.Base(path), c.ID)
			}
			if err != nil {
				return err
			}
			if intact && !was.Open && i < len(names)-1 {
				continue
			}
		}
		var records bytes.Buffer
		if err := audit.CopySegment(&records, s.Journal, name); err != nil {
			return err
		}
		note := Note{Kind: Journal, Cluster: c.ID, Node: s.Node, At: lifecycle.Instant(s.Clock().UnixMilli()), Open: i == len(names)-1}
		note.SegmentSize = int64(records.Len())
		if note.SegmentEnd, err = hashSegmentEnd(bytes.NewReader(records.Bytes()), note.SegmentSize); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if _, err := s.write(ctx, path, to, note, func(w io.Writer) error {
			_, err := io.Copy(w, struct{ io.Reader }{&records}) // in pieces, because w throttles between writes
			return err
		}); err != nil {
			return err
		}
		s.announce(path)
	}
	return nil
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
