package maintenance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	pruneBatch = 100 // segments
	// maxSegmentAge closes the segment of a quiet node, so that it can be deleted one day.
	maxSegmentAge = 24 * time.Hour
	readTimeout   = 10 * time.Second
)

var (
	errNoBackupDir  = errors.New("nothing backs up its journal: the node has no dir under [backup] in chancery.toml")
	errNoRecipients = errors.New("nothing backs up its journal: the cluster setting backup has no recipients")
	errNoQuorum     = errors.New("cannot confirm the current value of audit_retention")
	errLengthened   = errors.New("audit_retention was lengthened")
)

// checkBackups returns an error if the configuration rules out a backup of the journal.
func (s *Service) checkBackups(c *lifecycle.Cluster) error {
	switch {
	case s.BackUp == nil:
		return errNoBackupDir
	case c.Settings.Backup == nil:
		return errNoRecipients
	}
	return nil
}

// prune deletes one batch of expired segments, and returns how many.
func (s *Service) prune(ctx context.Context) (int, error) {
	if c := s.Ledger.View().Cluster(); c.Settings.AuditRetention == 0 || s.checkBackups(c) != nil {
		return 0, nil
	}
	v, err := s.currentView(ctx)
	if err != nil {
		return 0, err
	}
	now, err := s.confirmedTime()
	if err != nil {
		return 0, err
	}
	// Both clocks must agree that the period has passed.
	if cluster := time.UnixMilli(int64(v.Clock())); cluster.Before(now) {
		now = cluster
	}
	retention, reported := v.Cluster().Settings.AuditRetention, v.LedgerHead(s.Ledger.NodeID())
	if retention == 0 || reported == nil {
		return 0, nil
	}
	if err := s.Journal.RotateIfOlder(now.Add(-maxSegmentAge)); err != nil {
		return 0, err
	}
	deleted, err := s.Journal.Prune(ctx, audit.PruneOptions{
		SealedBefore: now.Add(-time.Duration(retention) * time.Millisecond),
		KeepFrom:     reported.Seq, // after a restart, that record proves that the journal is the same
		Limit:        pruneBatch,
		Reason:       "audit_retention is " + retention.String(),
		BackUp: func(ctx context.Context, names []string) error {
			if err := s.BackUp(ctx, names); err != nil {
				return fmt.Errorf("cannot back up the expired segments: %w", err)
			}
			return s.confirmRetention(ctx, retention)
		},
	})
	if errors.Is(err, errLengthened) {
		return 0, nil
	}
	return deleted, err
}

// confirmRetention checks the setting again, because an upload can take long.
func (s *Service) confirmRetention(ctx context.Context, used lifecycle.Milliseconds) error {
	v, err := s.currentView(ctx)
	if err != nil {
		return err
	}
	if now := v.Cluster().Settings.AuditRetention; now == 0 || now > used {
		return errLengthened
	}
	return nil
}

// currentView keeps a partitioned node from deleting records under an outdated setting.
func (s *Service) currentView(ctx context.Context) (*state.View, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	snapshot, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoQuorum, err)
	}
	return snapshot.View, nil
}
