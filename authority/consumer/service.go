package consumer

import (
	"cmp"
	"container/list"
	"context"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Peers asks other nodes. It returns the other node's error, or that of the connection.
type Peers interface {
	SignCanaries(ctx context.Context, node lifecycle.NodeID, c signing.Canary, items []int) ([][]byte, error)
	AnswerChallenge(ctx context.Context, node lifecycle.NodeID, a Answer) (Verdict, error)
	// ReportFetches sends weak evidence to the leader.
	ReportFetches(ctx context.Context, leader lifecycle.NodeID, fetches []Fetch) error
}

// Recorder is the part of the audit journal that the service uses.
type Recorder interface {
	AppendAsync(r audit.Record) error
}

// Config of a Service. BatchInterval and Log have defaults.
type Config struct {
	Ledger        ledger.Ledger
	Signer        *signing.Signer
	Peers         Peers
	Audit         Recorder
	Sets          *publish.Cache
	Verifier      *idp.Verifier
	Clock         func() time.Time
	BatchInterval time.Duration // least time between two entries of confirmations; 0 = DefaultBatchInterval
	Log           *slog.Logger
}

// Service serves the consumers that ask one node.
type Service struct {
	Config
	Samples sample.Selector

	challenges     challenges
	canaries       canaryCache
	algorithmTests algorithmTests
	queue          confirmationQueue
	counts         counts
	sets           loadedSets
	fetches        fetches
	unregistered   unregisteredFetchers
}

// New makes a Service; it starts nothing.
func New(c Config) *Service {
	c.BatchInterval = cmp.Or(c.BatchInterval, DefaultBatchInterval)
	c.Log = cmp.Or(c.Log, slog.Default())
	c.Sets = cmp.Or(c.Sets, new(publish.Cache))
	d := &Service{Config: c}
	d.challenges = challenges{byID: map[string]*pending{}, byRecipient: map[recipient]*pending{}, byConsumer: map[string]*list.List{}}
	d.canaries = canaryCache{entries: map[canaryCacheKey]*cachedCanaries{}, slots: map[lifecycle.NodeID]chan struct{}{}}
	d.algorithmTests.tests = map[lifecycle.Algorithm]cachedTest{}
	d.queue = confirmationQueue{Process: d.recordBatch, Interval: c.BatchInterval, MaxItems: command.MaxConfirmations, MaxWeight: maxBatchBytes, Weigh: confirmation.weight}
	d.fetches.seen, d.fetches.taken = map[fetchKey]lifecycle.Instant{}, make(chan struct{}, 1)
	d.unregistered.seen = map[unregisteredKey]*Unregistered{}
	return d
}

func (s *Service) now() lifecycle.Instant { return lifecycle.Instant(s.Clock().UnixMilli()) }
