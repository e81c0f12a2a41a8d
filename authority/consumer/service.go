package consumer

import (
	"cmp"
	"context"
	"crypto"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/publish"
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
	challenges   challenges
	testKeys     testKeys
	queue        confirmationQueue
	counts       counts
	sets         loadedSets
	fetches      fetches
	unregistered unregisteredFetchers
	hsm          chan struct{} // semaphore for challenges that are being signed
}

// signingAtOnce is how many challenges may use the key store at the same time. A trust set
// has few new keys, so most of the key store's capacity stays free for callers.
const signingAtOnce = 2

// New makes a Service; it starts nothing.
func New(c Config) *Service {
	c.BatchInterval = cmp.Or(c.BatchInterval, DefaultBatchInterval)
	c.Log = cmp.Or(c.Log, slog.Default())
	c.Sets = cmp.Or(c.Sets, new(publish.Cache))
	d := &Service{Config: c, hsm: make(chan struct{}, signingAtOnce)}
	d.challenges.open = map[string]*pending{}
	d.testKeys.keys = map[lifecycle.Algorithm]crypto.Signer{}
	d.queue = confirmationQueue{Process: d.recordBatch, Interval: c.BatchInterval, MaxItems: command.MaxConfirmations, MaxWeight: maxBatchBytes, Weigh: confirmation.weight}
	d.fetches.seen, d.fetches.taken = map[fetchKey]lifecycle.Instant{}, make(chan struct{}, 1)
	d.unregistered.seen = map[unregisteredKey]*Unregistered{}
	return d
}

func (s *Service) now() lifecycle.Instant { return lifecycle.Instant(s.Clock().UnixMilli()) }
