// Package maintenance looks after a node's audit journal in the background. It seals closed
// segments, watches the sealed files, and deletes them when audit_retention allows it.
package maintenance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/ledger"
)

const (
	sealEvery  = 5 * time.Second
	sealPause  = 2 * time.Millisecond // after each block
	clockRetry = time.Second
	checkEvery = 5 * time.Second
	checkPause = 5 * time.Millisecond // after each file that was read
	// checkDuty stretches checkEvery, so that checking a large directory uses 1% of the time.
	checkDuty     = 100
	maxCheckEvery = 10 * time.Minute
	pruneEvery    = time.Minute
	pruneRetry    = 5 * time.Minute // each attempt writes and uploads copies

	maxProblemBytes = 512
)

// Config configures a Service.
type Config struct {
	Journal *audit.Journal
	Ledger  ledger.Ledger
	Clock   func() time.Time
	// CheckClock returns an error unless Clock agrees with the other nodes.
	CheckClock func() error
	// BackUp makes verified copies of segments. It is nil if the node has no backup directory.
	BackUp func(ctx context.Context, names []string) error
	Log    *slog.Logger
}

// Service maintains the journal of one node.
type Service struct {
	Config
	checkTook time.Duration // used by checkStep only

	mu                          sync.Mutex
	sealErr, checkErr, pruneErr error // of the last attempts
}

// New returns a Service. Run starts it.
func New(c Config) *Service { return &Service{Config: c} }

// Run maintains the journal until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var loops sync.WaitGroup
	// Separate loops keep a slow upload, or the first check of many files, from delaying sealing.
	for _, step := range []func(context.Context) time.Duration{s.sealStep, s.checkStep, s.pruneStep} {
		loops.Go(func() {
			for ctx.Err() == nil {
				wait := sealEvery
				if s.Ledger.View().Cluster() != nil {
					wait = step(ctx)
				}
				background.Wait(ctx, wait)
			}
		})
	}
	loops.Wait()
}

func (s *Service) sealStep(ctx context.Context) time.Duration {
	err := s.Journal.Seal(ctx, audit.SealOptions{Now: s.latestTime, Pause: sealPause})
	if errors.Is(err, errClockUnconfirmed) { // normal until the node has heard from a leader
		return clockRetry
	}
	s.record(ctx, &s.sealErr, "cannot seal the audit journal", err)
	return sealEvery
}

func (s *Service) checkStep(ctx context.Context) time.Duration {
	began := time.Now()
	s.record(ctx, &s.checkErr, "cannot check the sealed audit segments", s.Journal.CheckSealed(ctx, checkPause))
	// The first check reads every file, so one slow check says nothing about the next.
	took, previous := time.Since(began), s.checkTook
	s.checkTook = took
	return min(max(checkEvery, checkDuty*min(took, previous)), maxCheckEvery)
}

func (s *Service) pruneStep(ctx context.Context) time.Duration {
	deleted, err := s.prune(ctx)
	if errors.Is(err, errClockUnconfirmed) || errors.Is(err, errNoQuorum) {
		return sealEvery // status reports these causes already
	}
	s.record(ctx, &s.pruneErr, "cannot apply audit_retention", err)
	if deleted > 0 {
		s.Log.Info("deleted audit segments that are older than audit_retention", "segments", deleted)
	}
	switch {
	case err != nil:
		return pruneRetry
	case deleted == pruneBatch:
		return 0
	}
	return pruneEvery
}

var errClockUnconfirmed = errors.New("the other nodes have not confirmed this node's clock")

// latestTime returns the later of this node's time and the cluster's.
func (s *Service) latestTime() (time.Time, error) {
	now, err := s.confirmedTime()
	if cluster := time.UnixMilli(int64(s.Ledger.View().Clock())); cluster.After(now) {
		now = cluster
	}
	return now, err
}

func (s *Service) confirmedTime() (time.Time, error) {
	now := s.Clock()
	if err := s.CheckClock(); err != nil {
		return now, fmt.Errorf("%w: %w", errClockUnconfirmed, err)
	}
	return now, nil
}

// record stores the result of an attempt, and logs an error unless it repeats the previous one.
func (s *Service) record(ctx context.Context, last *error, message string, err error) {
	if ctx.Err() != nil {
		return
	}
	s.mu.Lock()
	previous := *last
	*last = err
	s.mu.Unlock()
	if err != nil && (previous == nil || previous.Error() != err.Error()) {
		s.Log.Warn(message, "err", err)
	}
}

// Damage describes a missing or altered segment. It is empty if none was found.
func (s *Service) Damage() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(s.checkErr, fs.ErrNotExist) && s.Journal.CheckStorage() != nil {
		return "" // the directory is gone, which status reports as a failed journal
	}
	if s.checkErr != nil {
		return background.Line(s.checkErr.Error(), maxProblemBytes)
	}
	if errors.Is(s.sealErr, audit.ErrBroken) {
		return background.Line(s.sealErr.Error(), maxProblemBytes)
	}
	return ""
}

// RetentionBlocked explains why audit_retention cannot delete records. It is empty if nothing
// prevents that, or if the setting is unset.
func (s *Service) RetentionBlocked() string {
	c := s.Ledger.View().Cluster()
	if c == nil || c.Settings.AuditRetention == 0 {
		return ""
	}
	err := s.checkBackups(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, err := range []error{err, s.pruneErr, s.sealErr} {
		if err != nil {
			return background.Line(err.Error(), maxProblemBytes)
		}
	}
	return ""
}
