// Package archiver moves history out of the replicated state and keeps each node's archive
// directory complete.
//
// The leader proposes what to archive, release and delete (leader.go). Every node writes, verifies
// and repairs its own files (keeper.go). A node deletes a file only when the state says so, and
// ignores files that the state does not name.
//
// Threat model: a peer may send any bytes for a file, so package archive verifies them against the
// state. A leader may lie about the time and about who has a file, so under signed_changes=required
// voters sign that they have it, and a node deletes it only if its own clock agrees. Nothing that
// signs, revokes or recovers waits for an archive file.
//
// Concurrency: Run has one goroutine for each role. The other methods may be called from any
// goroutine.
package archiver

import (
	"context"
	"crypto"
	"log/slog"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Config configures a Service.
type Config struct {
	Ledger ledger.Ledger
	Key    crypto.Signer // the node's identity key
	Dir    *archive.Dir
	Peers  Peers
	BackUp func(context.Context, *lifecycle.Archive) error // writes and uploads a new copy of a file
	Full   func() bool                                     // whether this node's disk is full
	Clock  func() time.Time
	Log    *slog.Logger
}

// Service is the archiver of one node.
type Service struct {
	Config
	writing sync.Mutex // held while a sealed file is written from the state

	// Used only by Maintain.
	rev    uint64
	files  []*lifecycle.Archive
	copies map[string]*localCopy // by hash
	source lifecycle.NodeID      // of the last file that was fetched

	mu     sync.Mutex
	status Status
	repair repair
}

// New returns a Service. Run starts it.
func New(c Config) *Service { return &Service{Config: c, copies: map[string]*localCopy{}} }

const (
	pollInterval    = 5 * time.Second
	archiveInterval = time.Hour
	retryInterval   = time.Minute
	peerTimeout     = 30 * time.Second
	backupTimeout   = time.Hour // the upload hook has its own, shorter one
)

// Run archives history while this node leads, and maintains its files, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { s.lead(ctx) })
	for ctx.Err() == nil {
		background.Wait(ctx, s.Maintain(ctx))
	}
	wg.Wait()
}

// lead schedules by the wall clock, as certificates expire by it.
func (s *Service) lead(ctx context.Context) {
	var last time.Time
	for interval := archiveInterval; ctx.Err() == nil; background.Wait(ctx, pollInterval) {
		now := s.Clock().Round(0)
		if l := s.Ledger.Leadership(); !l.Self || !l.Ready || now.Sub(last).Abs() < interval {
			continue
		}
		last, interval = now, archiveInterval
		if err := s.Archive(ctx); err != nil && ctx.Err() == nil {
			s.Log.Warn("archiving history failed; retrying", "in", retryInterval, "err", err)
			interval = retryInterval
		}
	}
}

func (s *Service) now() lifecycle.Instant { return lifecycle.Instant(s.Clock().UnixMilli()) }
