package auditcmd

import (
	"context"
	"fmt"
	"sync"

	"github.com/chancery-project/chancery/transport/wire"
)

// A recordFunc receives the next records of a result, and may retain them. An error ends the read.
type recordFunc func([]wire.AuditRecord) error

// A journalFunc passes the selected records of one journal to each, and returns the list's other fields.
type journalFunc func(ctx context.Context, each recordFunc) (recordList, error)

// A journalStream is one input of mergeJournals.
type journalStream struct {
	read journalFunc

	list    recordList // from read
	err     error      // from read
	merged  int        // the number of its records in the result
	lastSeq uint64     // of the last of those

	pages chan []wire.AuditRecord // unbuffered, so that read stays one page ahead of the merge
	page  []wire.AuditRecord
}

// failure describes err, and the part of the journal that the result has nevertheless.
func (j *journalStream) failure() error {
	if j.err == nil || j.merged == 0 {
		return j.err
	}
	return fmt.Errorf("the output lacks its records after seq %d: %w", j.lastSeq, j.err)
}

func (j *journalStream) run(ctx context.Context) {
	defer close(j.pages)
	j.list, j.err = j.read(ctx, func(page []wire.AuditRecord) error {
		if len(page) == 0 {
			return nil
		}
		select {
		case j.pages <- page:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// hasNext waits until the next record is in j.page, and returns false if the journal has ended or failed.
func (j *journalStream) hasNext() bool {
	if len(j.page) == 0 {
		j.page = <-j.pages
	}
	return len(j.page) > 0
}

// oldestJournal returns the first journal whose next record is the oldest, or nil if all have ended.
func oldestJournal(journals []*journalStream) (oldest *journalStream) {
	for _, j := range journals {
		if j.hasNext() && (oldest == nil || j.page[0].At < oldest.page[0].At) {
			oldest = j
		}
	}
	return oldest
}

// mergeJournals reads the journals in parallel, and passes at most limit records to each, by time. It
// preserves the order within a journal, because sorting would reorder a hash chain whose node's clock
// was set back. A journal that fails ends early, with its err set; the returned error is that of each.
// The last records are returned instead, so that the caller can withhold them after such a failure.
func mergeJournals(ctx context.Context, journals []*journalStream, limit int, each recordFunc) (last []wire.AuditRecord, err error) {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, j := range journals {
		j.pages = make(chan []wire.AuditRecord)
		readers.Go(func() { j.run(ctx) })
	}
	count := 0
	for j := oldestJournal(journals); j != nil; j = oldestJournal(journals) {
		record := j.page[0]
		j.page = j.page[1:]
		if limit > 0 && count == limit {
			continue // each journal stops at the limit too, and may still fail or warn until then
		}
		if len(last) == wire.MaxListLimit {
			if err := each(last); err != nil {
				return nil, err
			}
			last = make([]wire.AuditRecord, 0, wire.MaxListLimit)
		}
		last = append(last, record)
		count++
		j.merged++
		j.lastSeq = record.Seq
	}
	return last, nil
}
