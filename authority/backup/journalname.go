package backup

import (
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Every audit journal numbers its segments from 1, and a replacement node has its predecessor's name.
// The name of a copy therefore contains the journal's creation time. Otherwise the hook would
// overwrite the only copy of an earlier journal.

// firstSegment is the name of a journal's first segment.
const firstSegment = segmentPrefix + "00000000000000000001" + segmentSuffix

// journalID identifies the journal that a node backs up. It is stored, because retention deletes the
// first segment.
type journalID struct {
	Created lifecycle.Instant `json:"created"`
	// Undated is set if an older release has copied the journal. Its copies keep their names.
	Undated bool `json:"undated,omitempty"`
}

// identifyJournal updates the stored journalID. The caller holds s.writing.
func (s *Service) identifyJournal(segments []string, c *lifecycle.Cluster) error {
	stored := s.memory.get().Journal
	for _, name := range segments {
		if stored.Created != 0 && name != firstSegment {
			return nil
		}
		created, err := audit.SegmentCreated(s.Journal, name)
		if errors.Is(err, audit.ErrBroken) || errors.Is(err, audit.ErrPruned) {
			continue // the other segments must still be copied
		} else if err != nil {
			return err
		}
		id := journalID{Created: lifecycle.Instant(created.UnixMilli())}
		if id.Created == stored.Created {
			return nil
		}
		note, err := noteOf(s.copyPathFor(journalID{Undated: true}, name, c))
		id.Undated = err == nil && note.At >= id.Created
		return s.memory.change(func(m *memory) { m.Journal = id })
	}
	return nil
}

func (s *Service) copyPath(segment string, c *lifecycle.Cluster) string {
	return s.copyPathFor(s.memory.get().Journal, segment, c)
}

func (s *Service) copyPathFor(id journalID, segment string, c *lifecycle.Cluster) string {
	name := journalPrefix + strings.TrimSuffix(strings.TrimPrefix(segment, segmentPrefix), segmentSuffix)
	if !id.Undated {
		name += "-" + time.UnixMilli(int64(id.Created)).UTC().Format(nameTime)
	}
	return filepath.Join(s.Dir, name+tail(s.Node, c.ID))
}

// journalOf returns a copy's file name without the segment number, which is equal for all copies of
// one journal.
func journalOf(path string) string {
	before, after, _ := strings.Cut(strings.TrimSuffix(filepath.Base(path), suffix), journalPrefix)
	_, rest, _ := strings.Cut(after, "-")
	return before + journalPrefix + rest
}

// EarlierJournals finds the files that belong to an earlier journal of a node than others in paths.
// For each, it returns a directory name that only the files of that journal share.
func EarlierJournals(paths []string) map[string]string {
	type latest struct {
		journal string
		at      lifecycle.Instant
	}
	nodeOf, byNode := map[string]string{}, map[string]latest{}
	for _, path := range paths {
		note, err := noteOf(path)
		if err != nil || note.Kind != Journal {
			continue // Decrypt reports the error
		}
		nodeOf[path] = note.Node
		if note.At >= byNode[note.Node].at {
			byNode[note.Node] = latest{journalOf(path), note.At}
		}
	}
	dirs := map[string]string{}
	for path, node := range nodeOf {
		if journal := journalOf(path); journal != byNode[node].journal {
			dirs[path] = journal
		}
	}
	return dirs
}
