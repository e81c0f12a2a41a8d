package store

import (
	"errors"
	"fmt"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// commitEvery is how long applied rows stay in memory only. A killed process forgets them, and
// Raft's log repeats their entries. Rows that change several times in between, such as counters
// and the meta row, are written once, and so are the pages that they share.
const commitEvery = 50 * time.Millisecond

// mostRecent is the number of rows that may wait for a commit. Apply waits when there are more,
// as during a long replay or beside a slow disk.
const mostRecent = 50_000

// retryFullEvery is how often a commit is retried while the disk is full.
const retryFullEvery = 500 * time.Millisecond

// commitLoop writes applied rows to the file while Apply continues.
func (s *Store) commitLoop() {
	defer close(s.commitDone)
	for {
		select {
		case <-s.stopCommit:
			return
		case <-s.commitDue.C:
			switch err := s.commitWhenSpace(); {
			case errors.Is(err, ErrClosed):
				return
			case err != nil:
				s.opts.Fatal(err)
				return
			}
		}
	}
}

// commitWhenSpace is commit, but waits while the disk is full. Meanwhile the rows are read from memory,
// and Raft's log has their entries. It returns ErrClosed if the store is closed first.
func (s *Store) commitWhenSpace() error {
	err := s.commit()
	if !osfile.IsNoSpace(err) {
		return err
	}
	s.opts.Logger.Error("the state file cannot be written: waiting for disk space", "err", err)
	for osfile.IsNoSpace(err) {
		select {
		case <-s.stopCommit:
			return ErrClosed
		case <-time.After(retryFullEvery):
			err = s.commit()
		}
	}
	return err
}

// commit writes the rows that were applied when it begins. If an earlier commit found the disk full,
// it writes only the rows of that one.
func (s *Store) commit() error {
	s.committing.Lock()
	defer s.committing.Unlock()
	s.mu.Lock()
	p := s.beginCommit()
	s.mu.Unlock()
	if p == nil {
		return nil
	}
	err := s.writeFile(p)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endCommit(err)
}

// commitAll brings the file to the published state. The caller holds committing and mu.
func (s *Store) commitAll() error {
	for p := s.beginCommit(); p != nil; p = s.beginCommit() {
		if err := s.endCommit(s.writeFile(p)); err != nil {
			return err
		}
	}
	return s.unwritten
}

// beginCommit publishes which rows are being written. It returns nil if there is nothing to do.
func (s *Store) beginCommit() *published {
	p := *s.current.Load()
	switch {
	case s.unwritten != nil:
		return nil
	case len(p.below) > 0: // the last commit found the disk full
		return &p
	case len(p.above) == 0:
		return nil
	}
	p.above, p.below = nil, p.above
	s.current.Store(&p)
	return &p
}

func (s *Store) endCommit(err error) error {
	if osfile.IsNoSpace(err) {
		s.commitDue.Reset(retryFullEvery)
		return err // the file is unchanged; see writeFile
	}
	if err != nil {
		s.failed, s.unwritten = err, err
		return err
	}
	p := *s.current.Load() // of the same generation, because Restore waits for committing
	p.below = nil
	s.current.Store(&p)
	if len(p.above) > 0 {
		s.commitDue.Reset(s.opts.commitEvery)
	}
	return nil
}

// writeFile writes p.below. A retry after ENOSPC is safe, because a commit never syncs, and bbolt
// has rolled the transaction back.
func (s *Store) writeFile(p *published) error {
	return osfile.RetryIfFull(s.opts.ReleaseReserve, func() error { return s.writeTransaction(p) })
}

// writeTransaction writes p.below in one transaction.
func (s *Store) writeTransaction(p *published) (err error) {
	if err := s.step("commit: begin"); err != nil {
		return err
	}
	tx, err := p.gen.db.Begin(true)
	if err != nil {
		return fmt.Errorf("begin transaction: %w: %w", ErrStorage, err)
	}
	if err = write(tx, p.below); err == nil {
		err = s.step("commit: write")
	}
	if err != nil {
		_ = tx.Rollback() // nothing was written; err is the cause
		return err
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("commit entry %d: %w: %w", p.root.Meta.Index, ErrStorage, err)
	}
	s.dirty.Store(true)
	return s.step("commit: done")
}

// write converts errors of bbolt, which rows raises as panics.
func write(tx *bolt.Tx, r recent) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case writeError:
			err = fmt.Errorf("%w: %w", ErrStorage, p.err)
		default:
			_ = tx.Rollback() // the panic matters more
			panic(p)
		}
	}()
	r.write(tx)
	return nil
}
