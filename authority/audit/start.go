package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// startFile records where the journal must start, so that a lost first segment is noticed.
// Journals that were never sealed, and decrypted backups, do not have it.
const startFile = "start.json"

type journalStart struct {
	FirstSeq uint64 `json:"first_seq"`
	// PrunedThrough is the time of the newest record that Prune has deleted, or zero.
	PrunedThrough time.Time `json:"pruned_through,omitzero"`
}

// readStart returns the zero value if there is no start file.
func readStart(dir string) (start journalStart, err error) {
	b, err := os.ReadFile(filepath.Join(dir, startFile))
	if errors.Is(err, fs.ErrNotExist) {
		return start, nil
	}
	if err != nil {
		return start, fmt.Errorf("read the start of the audit journal: %w", err)
	}
	if json.Unmarshal(b, &start) != nil || start.FirstSeq == 0 {
		return journalStart{}, &BrokenError{File: startFile, Err: errors.New("is not valid")}
	}
	return start, nil
}

// checkStart returns ErrBroken if segments before first were lost. List the segments before the
// call, because Prune updates the start file before it deletes any.
func checkStart(dir string, first segment) error {
	if first.firstSeq == 1 {
		return nil
	}
	start, err := readStart(dir)
	if err == nil && start.FirstSeq != 0 && start.FirstSeq < first.firstSeq {
		return missingBefore(first, start.FirstSeq)
	}
	return err
}

// StartWarnings reports whether f may select records from before the start of the journal in dir.
// It ignores unreadable files, which Query reports.
func StartWarnings(dir string, f Filter) []string {
	list, err := listSegments(dir)
	if err != nil || len(list) == 0 || f.AfterSeq+1 >= list[0].firstSeq {
		return nil
	}
	first, err := firstLine(dir, list[0])
	if err != nil {
		return nil
	}
	cause, through := "are absent", first.at
	if start, err := readStart(dir); err == nil && !start.PrunedThrough.IsZero() {
		cause, through = "were deleted by audit_retention", start.PrunedThrough
	}
	if f.Since.After(through) {
		return nil
	}
	return []string{fmt.Sprintf("the records of %s up to %s %s: search the backups of its journal", first.node, through.UTC().Format(time.RFC3339), cause)}
}

// StartWarnings is like the function StartWarnings, for a running node.
func (j *Journal) StartWarnings(f Filter) []string { return StartWarnings(j.dir, f) }

// recordStart creates the start file unless it exists.
func (j *Journal) recordStart(first segment) error {
	if _, err := os.Stat(filepath.Join(j.dir, startFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return j.writeStart(journalStart{FirstSeq: first.firstSeq})
}

func (j *Journal) writeStart(start journalStart) error {
	b, err := json.Marshal(start)
	if err != nil {
		return err
	}
	partial := filepath.Join(j.dir, segmentPrefix+startFile+partialSuffix)
	f, err := j.disk.create(partial)
	if err == nil {
		if _, err = f.WriteAt(append(b, '\n'), 0); err == nil {
			err = f.Datasync()
		}
		err = errors.Join(err, f.Close())
	}
	if err == nil {
		err = j.disk.rename(partial, filepath.Join(j.dir, startFile))
	}
	if err != nil {
		_ = os.Remove(partial) // otherwise the next Open removes it
		return fmt.Errorf("record the start of the audit journal: %w", err)
	}
	return nil
}

// removeStart removes the start file of a journal that has lost all its segments.
func removeStart(dir string) error {
	if err := os.Remove(filepath.Join(dir, startFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
