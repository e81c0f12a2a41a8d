package authority

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"log/slog"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Recorder is the part of the audit journal that the service uses.
type Recorder interface {
	// Append returns when the record is on the disk.
	Append(ctx context.Context, r audit.Record) (seq uint64, err error)
	// Begin returns when the records are written. synced returns when they are on the disk.
	Begin(ctx context.Context, rs ...audit.Record) (synced func(context.Context) error, err error)
	// AppendAsync queues a record and does not wait for the disk.
	AppendAsync(r audit.Record) error
}

// Config of a Service.
type Config struct {
	Ledger  ledger.Ledger
	Members ledger.Membership
	Audit   Recorder
	Key     crypto.Signer  // the node's identity key; nil = the node signs nothing
	Gossip  KeyRing        // nil = there is none to rotate
	ACME    KeyRing        // likewise
	Full    func() bool    // whether the disk is full, so that only changes that end rights are accepted; nil = never
	Offered func() Offered // nil = nothing is known

	// Unavailable returns the nodes that are unreachable or whose key store has failed. It may be nil.
	Unavailable func(context.Context) []lifecycle.NodeID

	// ProbeVoter asks another node now whether it can vote. If it is nil, every voter can, and no node
	// is known to be running.
	ProbeVoter func(context.Context, lifecycle.NodeID) (responds, canVote bool)

	// RefreshIDP asks the leader, another node, for the newest keys of an identity provider.
	RefreshIDP func(ctx context.Context, name string) (state.Outcome, error)
	IDPProxy   idp.Proxy

	// Propose has the leader propose a command of this node. If it is nil, this node must be the leader.
	Propose func(context.Context, command.Body) (state.Outcome, error)

	Clock  func() time.Time
	Logger *slog.Logger

	// CheckClock returns why Clock is too unreliable to date a statement. It may be nil.
	CheckClock func() error
}

// Service is one node's authority.
type Service struct {
	ledger  ledger.Ledger
	members ledger.Membership
	audit   Recorder
	key     crypto.Signer
	gossip  KeyRing
	acme    KeyRing
	full    func() bool
	offered func() Offered
	clock   func() time.Time
	log     *slog.Logger
	logins  *challenges
	rescues rescues

	approvedCRLs approvedCRLs

	// demoteMu is held during a demotion, removal or replacement, so that each checks the quorum and the
	// keys that the previous one left. It is held by reconcileVote, so that it does not restore a vote between the two steps of a demotion.
	demoteMu        sync.Mutex
	unsignedRemoval *unsignedRemoval // the latest, or nil; guarded by demoteMu

	upgradeMu sync.Mutex // held by NextFormatRaise, so that concurrent requests read each event once
	upgrade   upgradeWatch

	unavailable func(context.Context) []lifecycle.NodeID // may be nil
	checkClock  func() error                             // may be nil

	probeVoter func(context.Context, lifecycle.NodeID) (responds, canVote bool)

	names nameRecorder

	verifier   idp.Verifier
	idpFetches idpFetches
	idpProxy   idp.Proxy
	askLeader  func(ctx context.Context, name string) (state.Outcome, error) // Config.RefreshIDP

	revocations *revocations // combines requests into entries
	issuances   *issuances   // combines requests into entries
}

// New makes a Service; it starts nothing.
func New(c Config) *Service {
	s := &Service{ledger: c.Ledger, members: c.Members, audit: c.Audit, key: c.Key, gossip: c.Gossip, acme: c.ACME, full: c.Full, offered: c.Offered, unavailable: c.Unavailable, clock: c.Clock, log: c.Logger, askLeader: c.RefreshIDP, idpProxy: c.IDPProxy}
	if s.full == nil {
		s.full = func() bool { return false }
	}
	if s.offered == nil {
		s.offered = func() Offered { return nil }
	}
	s.checkClock = c.CheckClock
	s.probeVoter = c.ProbeVoter
	if s.probeVoter == nil {
		s.probeVoter = func(context.Context, lifecycle.NodeID) (bool, bool) { return false, true }
	}
	s.names.propose = c.Propose
	s.log = cmp.Or(s.log, slog.Default())
	s.logins = &challenges{open: map[string]challenge{}}
	s.revocations = &revocations{Process: s.proposeRevocations, MaxItems: command.MaxGathered, Gather: 10 * time.Millisecond}
	s.issuances = &issuances{Process: s.proposeIssuances, MaxItems: command.MaxGathered, MaxWeight: maxSharedBytes, Weigh: issuancePart.bytes}
	return s
}

// View returns the newest state that this node has, however old.
func (s *Service) View() *state.View { return s.ledger.View() }

// Read returns a state that is as fresh as asked.
func (s *Service) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	return s.ledger.Read(ctx, f)
}

// Ledger returns the ledger of the service.
func (s *Service) Ledger() ledger.Ledger { return s.ledger }

// Now returns this node's wall time with the precision of the log.
func (s *Service) Now() lifecycle.Instant { return lifecycle.Instant(s.clock().UnixMilli()) }

// randomHex returns n random bytes in hex.
func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b)
}

// randomSecret returns the random part of a token.
func randomSecret() string {
	b := make([]byte, 32)
	rand.Read(b) // never fails: crypto/rand ends the process instead
	return base64.RawURLEncoding.EncodeToString(b)
}
