package archiver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	verifyInterval = 7 * 24 * time.Hour // between two full reads of an unchanged file
	verifyBudget   = time.Second / 2    // of one Maintain call
	restoreBudget  = time.Minute        // likewise
)

// localCopy is what this node knows about its copy of a file.
type localCopy struct {
	size     int64
	modified time.Time
	verified time.Time // zero if it was not verified since this process started

	problem error // why it is unusable
	failure error // of the last attempt to restore it
	retryAt time.Time
	deleted bool

	postponed bool // the state has deleted it too early
}

// Maintain makes one pass over this node's files, and returns the delay until the next one.
func (s *Service) Maintain(ctx context.Context) time.Duration {
	start := time.Now()
	if err := s.refresh(); err != nil {
		s.Log.Warn("cannot list the archive files", "err", err)
		return retryInterval
	}
	suspects := s.Dir.TakeSuspects()
	for _, a := range s.files {
		s.inspect(a, suspects[a.ID])
	}
	delay := max(pollInterval, 200*time.Since(start)) // so that a large archive costs little CPU
	s.publishStatus()
	s.each(ctx, verifyBudget, func(a *lifecycle.Archive, c *localCopy) {
		if c.problem == nil && (c.verified.IsZero() || s.Clock().Sub(c.verified) > verifyInterval) {
			s.verify(a, c)
		}
	})
	if !s.each(ctx, restoreBudget, func(a *lifecycle.Archive, c *localCopy) {
		if c.problem != nil && !s.Clock().Before(c.retryAt) {
			s.restore(ctx, a, c)
		}
	}) {
		delay = 0
	}
	s.publishStatus()
	return delay
}

// refresh lists the files that this node should have or delete, the newest first.
func (s *Service) refresh() error {
	v := s.Ledger.View()
	rev, err := v.ArchiveRev()
	if err != nil || rev == s.rev {
		return err
	}
	files, err := v.Archives()
	if err != nil {
		return err
	}
	slices.Reverse(files)
	s.rev, s.files = rev, slices.DeleteFunc(files, func(a *lifecycle.Archive) bool { return a.Stage == lifecycle.ArchiveOpen })
	return nil
}

func (s *Service) copyOf(a *lifecycle.Archive) *localCopy {
	c := s.copies[string(a.Hash)]
	if c == nil {
		c = new(localCopy)
		s.copies[string(a.Hash)] = c
	}
	return c
}

// each calls fn for the files that are not deleted. It returns false if it ran out of time.
func (s *Service) each(ctx context.Context, budget time.Duration, fn func(*lifecycle.Archive, *localCopy)) bool {
	start := time.Now()
	for _, a := range s.files {
		if ctx.Err() != nil || time.Since(start) > budget {
			return false
		}
		if a.Stage != lifecycle.ArchiveDeleted {
			fn(a, s.copyOf(a))
		}
	}
	return true
}

// inspect verifies a file only if it looks different than before or a read has failed on it.
func (s *Service) inspect(a *lifecycle.Archive, suspect bool) {
	c := s.copyOf(a)
	if a.Stage == lifecycle.ArchiveDeleted {
		s.remove(a, c)
		return
	}
	info, err := os.Stat(s.Dir.Path(a))
	switch {
	case err != nil && c.problem == nil:
		s.verify(a, c)
	case err != nil:
	case c.modified.IsZero() && c.problem == nil && !suspect: // first seen; verified later
		c.size, c.modified = info.Size(), info.ModTime()
	case suspect, info.Size() != c.size, !info.ModTime().Equal(c.modified):
		s.verify(a, c)
	}
}

func (s *Service) verify(a *lifecycle.Archive, c *localCopy) {
	if info, err := os.Stat(s.Dir.Path(a)); err == nil {
		c.size, c.modified = info.Size(), info.ModTime()
	}
	before := c.problem
	if c.problem = s.Dir.Verify(a); c.problem == nil {
		c.verified, c.failure = s.Clock(), nil
	} else if before == nil && c.damaged() {
		s.Log.Error("an archive file is missing or damaged", "err", c.problem)
	}
}

// damaged distinguishes a file that was lost from one that this node has yet to receive.
func (c *localCopy) damaged() bool {
	return c.problem != nil && (!c.modified.IsZero() || !errors.Is(c.problem, fs.ErrNotExist))
}

func (s *Service) restore(ctx context.Context, a *lifecycle.Archive, c *localCopy) {
	if s.Full() {
		c.failure = errors.New("the disk is full")
	} else if c.failure = s.writeSealed(a); c.failure != nil {
		c.failure = s.fetch(ctx, a)
	}
	if c.failure != nil {
		c.retryAt = s.Clock().Add(retryInterval)
		return
	}
	if c.damaged() {
		s.noteRepair(fmt.Sprintf("%v; it was replaced with a valid copy", c.problem))
	}
	s.Log.Info("stored an archive file", "file", a.FileName())
	s.verify(a, c)
}

// writeSealed writes a file from the state, unless this node has a valid copy.
func (s *Service) writeSealed(a *lifecycle.Archive) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.Dir.Verify(a) == nil {
		return s.Dir.Sync() // a crash may have come between the rename and the sync
	}
	if s.Full() {
		return errors.New("the disk is full")
	}
	manifest, blocks, err := s.Ledger.View().StagedArchive(a.ID)
	if err != nil {
		return err
	}
	return s.Dir.Write(a, manifest, blocks)
}

func (s *Service) remove(a *lifecycle.Archive, c *localCopy) {
	if c.deleted {
		return
	}
	if !s.pastRetention(a) {
		if !c.postponed {
			s.Log.Warn("keeping an archive file that the cluster has deleted, because it is not past certificate_retention on this node's clock", "file", a.FileName())
		}
		c.postponed = true
		return
	}
	if err := os.Remove(s.Dir.Path(a)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.Log.Warn("cannot delete an archive file that is past retention", "err", err)
		return
	}
	*c = localCopy{deleted: true}
}

// pastRetention reports whether this node may delete a file that the state has deleted. If changes
// must be signed, its own clock has to agree, because a leader can advance the cluster's.
func (s *Service) pastRetention(a *lifecycle.Archive) bool {
	settings := s.Ledger.View().Cluster().Settings
	return !settings.RequiresSignatures() || settings.CertificateRetention > 0 && s.now() > a.LastExpiry.Add(settings.CertificateRetention)
}
