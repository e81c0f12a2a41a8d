// Package issuing signs certificates on this node with its instances of the issuers.
//
// This node names each certificate in its audit journal before the HSM signs it. One log
// entry then decides about the right to it and records it, before the requester gets it. If a
// node stops in between, it reports after its start what it may have signed and never
// recorded. That is revoked before the node issues anything else (Service.Run).
//
// CA certificates, and all certificates of issuers with strict issuance, take two log entries.
// The first announces the certificate before the HSM signs: serial, hash of the to-be-signed
// bytes, names and requester. One that was announced and not recorded counts as issued, and is
// revoked at its deadline, even if its node never returns.
//
// A profile with store = false skips the log entry. Its certificates are released like plain
// signatures: the audit journal has their only record, and the release check replaces Apply's.
//
// Threat model: requesters are authenticated elsewhere and may ask for anything. The node
// that signs checks the request with package pki; the state machine checks the requester's
// right again for the announcement and for the record. A stolen node can sign only with
// its own HSM, and the log does not accept what it signs without a right.
//
// Concurrency: a Service may be used from any number of goroutines.
package issuing

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Config of a Service. All fields are required.
type Config struct {
	Ledger  ledger.Ledger
	Signer  *signing.Signer
	Propose func(context.Context, command.Body) (state.Outcome, error) // has the leader propose a command about this node
	Journal Journal
	Logger  *slog.Logger
	Clock   func() time.Time
	Elapsed func() time.Duration // the clock of request ages
	Bases   func() []string      // base URLs of the addresses in certificates, without a trailing slash; empty = certificates have no addresses
}

// Service issues certificates.
type Service struct {
	Config
	announced         batch.Batcher[command.IssueItem, state.GroupOutcome] // before they are signed
	signedAnnounced   batch.Batcher[command.IssuedItem, recorded]
	signedUnannounced batch.Batcher[command.SignedItem, recorded]
	counted           counts
	unsettled         unsettled
	released          recentSerials // whose release this node's journal records; for Download
	reserving         chan struct{} // capacity 1: held while a ReserveUnstored is in flight

	keepFailures, settleFailures failureStreak

	mu  sync.Mutex // guards the fields below
	cas map[string]*preparedCA
}

// recorded is the outcome of recording one certificate.
type recorded struct {
	index uint64
	state.GroupOutcome
}

// Limits of one batch, which must fit into a message between nodes. The leader combines
// the batches of all nodes into one log entry at a time. With fewer batches in flight a
// node would miss some of these entries; with more, each batch would be almost empty.
const (
	entryCertificates = 128
	entryBytes        = 128 << 10
	maxInFlight       = 3
	announcedBytes    = 512 // size of an announced item without its names
)

// New makes a Service; it starts nothing. The service issues nothing before Run or Recover.
func New(c Config) *Service {
	s := &Service{Config: c, cas: map[string]*preparedCA{}, counted: counts{of: map[CountKey]Count{}}, unsettled: newUnsettled(), reserving: make(chan struct{}, 1)}
	s.announced = batch.Batcher[command.IssueItem, state.GroupOutcome]{Process: s.announce, InFlight: maxInFlight, MaxItems: entryCertificates,
		MaxWeight: entryBytes, Weigh: weigh}
	s.signedAnnounced = batch.Batcher[command.IssuedItem, recorded]{Process: s.recordAnnounced, InFlight: maxInFlight, MaxItems: entryCertificates,
		MaxWeight: entryBytes, Weigh: func(it command.IssuedItem) int { return len(it.DER) }}
	s.signedUnannounced = batch.Batcher[command.SignedItem, recorded]{Process: s.recordUnannounced, InFlight: maxInFlight, MaxItems: entryCertificates,
		MaxWeight: entryBytes, Weigh: func(it command.SignedItem) int { return len(it.DER) + weigh(it.IssueItem) }}
	return s
}

func weigh(it command.IssueItem) int {
	n := announcedBytes + len(it.Subject) + len(it.DN)
	for _, l := range [][]string{it.DNS, it.IPs, it.URIs, it.Emails, it.UPNs} {
		for _, s := range l {
			n += len(s) + 4
		}
	}
	return n
}

func (s *Service) now() lifecycle.Instant { return lifecycle.Instant(s.Clock().UnixMilli()) }

// newSerial makes a serial.
func (s *Service) newSerial() lifecycle.Serial {
	var random [13]byte
	rand.Read(random[:]) // never fails: crypto/rand ends the process instead
	return lifecycle.NewSerial(s.now(), random)
}
