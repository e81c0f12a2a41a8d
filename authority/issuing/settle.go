package issuing

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Journal is this node's audit journal. It names each certificate before the key is used.
type Journal interface {
	Head() audit.Head
	AppendAsync(r audit.Record) error
	Unsettled() iter.Seq2[audit.Entry, error]
}

// Timing of Run.
const (
	settleEvery   = 30 * time.Second
	settlePause   = 200 * time.Millisecond       // after a request ended without a record; others may end with it
	recoverWithin = time.Minute                  // for one attempt after the start
	maxUnsettled  = 5000                         // records in the journal since the newest Settled one
	maxPostponed  = int(time.Hour / settleEvery) // times that a quiet node puts off a Settled record, which audit_retention waits for
	recoveredWait = time.Second                  // how long a request waits for the first settlement
)

// unsettled are the certificates that this node's journal announces and the log may not have.
type unsettled struct {
	mu        sync.Mutex // guards the fields below
	of        map[lifecycle.Serial]*unsettledCert
	marked    uint64 // the newest Settled record is about this one
	postponed int    // times since then that there was something to mark

	lost      chan struct{} // capacity 1: a request ended without a record, or waits for recovered
	recovered chan struct{} // closed when nothing is left from before the start
	once      sync.Once     // closes recovered
}

type unsettledCert struct {
	command.UnrecordedItem
	after uint64 // the journal's record about it has a higher number
	ended bool   // its request has ended, and nobody got the certificate
}

func newUnsettled() unsettled {
	return unsettled{of: map[lifecycle.Serial]*unsettledCert{}, lost: make(chan struct{}, 1), recovered: make(chan struct{})}
}

// add notes a certificate before the journal does.
func (u *unsettled) add(it command.UnrecordedItem, journal Journal) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.of[it.Serial] = &unsettledCert{UnrecordedItem: it, after: journal.Head().Seq}
}

// end notes how a request ended. known says that the log has the certificate, or that it was
// never signed.
func (u *unsettled) end(s lifecycle.Serial, known bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	c := u.of[s]
	if c == nil || known {
		delete(u.of, s)
		return
	}
	c.ended = true
	u.wake()
}

// wake tells Run that there is something to settle.
func (u *unsettled) wake() {
	select {
	case u.lost <- struct{}{}:
	default: // Run will look anyway
	}
}

// ended returns the certificates whose requests ended without a record.
func (u *unsettled) ended() (items []command.UnrecordedItem) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, c := range u.of {
		if c.ended {
			items = append(items, c.UnrecordedItem)
		}
	}
	return items
}

// settledUpTo returns the number of a record up to which the log has all certificates, and
// whether the journal should say so.
func (u *unsettled) settledUpTo(head uint64) (seq uint64, due bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	seq = head
	for _, c := range u.of {
		seq = min(seq, c.after)
	}
	if seq > u.marked+1 { // more than the Settled record itself
		u.postponed++
	}
	return seq, seq >= u.marked+maxUnsettled || u.postponed >= maxPostponed
}

// Run settles what this node signed before it stopped, lets it issue certificates after that,
// and settles what is left of failed requests, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	pause := firstPause
	for ctx.Err() == nil {
		err := s.Recover(ctx)
		s.settleFailures.note(err, s.Clock())
		if err == nil {
			break
		}
		s.Logger.Info("this node issues no certificates until the log has those that it was signing when it stopped; it tries again", "err", err)
		// A waiting request ends the pause. After a long outage, the cause may be gone long before.
		background.Wait(ctx, settlePause)
		background.Wait(ctx, pause, s.unsettled.lost)
		pause = min(2*pause, maxPause)
	}
	for ctx.Err() == nil {
		if background.Wait(ctx, settleEvery, s.unsettled.lost) {
			background.Wait(ctx, settlePause)
		}
		err := s.settleEnded(ctx)
		s.settleFailures.note(err, s.Clock())
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("certificates that were signed and not recorded are not revoked yet; it is tried again", "err", err)
			background.Wait(ctx, firstPause)
			s.unsettled.wake()
		}
		s.markSettled(false)
	}
}

// Recover makes sure that the log knows every certificate that this node may have signed
// before it was started. After that the service issues certificates.
func (s *Service) Recover(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	now, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return fmt.Errorf("read the newest state: %w", err)
	}
	var items []command.UnrecordedItem
	for e, err := range s.Journal.Unsettled() {
		if err != nil {
			return fmt.Errorf("read the audit journal: %w", err)
		}
		it, err := readUnrecorded(&e)
		if err != nil {
			return err
		}
		items = append(items, it)
	}
	if err := s.settle(ctx, now.View, items); err != nil {
		return err
	}
	s.markSettled(true)
	s.unsettled.once.Do(func() { close(s.unsettled.recovered) })
	return nil
}

// readUnrecorded reads the journal's record about a certificate.
func readUnrecorded(e *audit.Entry) (it command.UnrecordedItem, err error) {
	serial, until, _ := e.Certificate()
	it = command.UnrecordedItem{KID: e.KID, At: lifecycle.Instant(e.At.UnixMilli()), NotAfter: lifecycle.Instant(until.UnixMilli()), Requester: e.Principal, RequestID: e.RequestID}
	if it.Serial, err = lifecycle.ParseSerial(serial); err == nil {
		it.Digest, err = hex.DecodeString(e.Digest)
	}
	if err != nil {
		return it, fmt.Errorf("read record %d of the audit journal: %w", e.Seq, err)
	}
	return it, nil
}

// settleEnded settles what is left of requests that failed.
func (s *Service) settleEnded(ctx context.Context) error {
	items := s.unsettled.ended()
	if len(items) == 0 {
		return nil
	}
	if err := s.settle(ctx, s.Ledger.View(), items); err != nil {
		return err
	}
	for i := range items {
		s.unsettled.end(items[i].Serial, true)
	}
	return nil
}

// settle revokes those of the certificates that the log does not know. It decides again for
// each.
func (s *Service) settle(ctx context.Context, v *state.View, items []command.UnrecordedItem) error {
	serials := make([]lifecycle.Serial, len(items))
	for i := range items {
		serials[i] = items[i].Serial
	}
	rows, err := v.CertificatesOf(serials)
	if err != nil {
		return err //nolint:wrapcheck // it says what failed
	}
	var never, lost []command.UnrecordedItem
	r := v.Cluster().Recovery
	for i, row := range rows {
		switch {
		case row != nil:
		case r != nil && items[i].At < r.Began.At:
			lost = append(lost, items[i])
		default:
			never = append(never, items[i])
		}
	}
	return errors.Join(s.revokeUnrecorded(ctx, never, false), s.revokeUnrecorded(ctx, lost, true))
}

// revokeUnrecorded revokes certificates that the log does not know. lost says that a recovery
// may have lost their record, so that somebody may have them.
func (s *Service) revokeUnrecorded(ctx context.Context, items []command.UnrecordedItem, lost bool) error {
	for part := range slices.Chunk(items, command.MaxIssueItems) {
		o, err := s.Propose(ctx, &command.RevokeUnrecorded{Node: s.Ledger.NodeID(), Items: part, Lost: lost})
		if err = accepted(o, err); err != nil {
			return fmt.Errorf("revoke %d certificates that the log does not know: %w", len(items), err)
		}
		for i, g := range o.Groups {
			if g.Code != "" {
				s.Logger.Error("a certificate that this node may have signed cannot be revoked", "serial", part[i].Serial, "reason", g.Code, "detail", g.Detail)
			} else if lost {
				s.Logger.Warn("the recovery has lost the record of a certificate, so it is revoked: whoever has it needs a new one", "serial", part[i].Serial, "requester", part[i].Requester)
			}
		}
		if !lost {
			s.Logger.Info("certificates were revoked that were never recorded: nobody got them", "certificates", len(part))
		}
	}
	return nil
}

// markSettled notes in the journal up to where the log has all certificates, so that a restart reads
// no more than the rest. It does so rarely, unless it must.
func (s *Service) markSettled(must bool) {
	seq, due := s.unsettled.settledUpTo(s.Journal.Head().Seq)
	if !due && !must {
		return
	}
	if err := s.Journal.AppendAsync(audit.SettledUpTo(seq)); err != nil {
		return // the next start reads more of the journal
	}
	s.unsettled.mu.Lock()
	s.unsettled.marked, s.unsettled.postponed = seq, 0
	s.unsettled.mu.Unlock()
}

// waitRecovered waits a moment after the start until this node may issue certificates.
func (s *Service) waitRecovered(ctx context.Context) error {
	select {
	case <-s.unsettled.recovered:
		return nil
	default:
	}
	s.unsettled.wake()
	ctx, cancel := context.WithTimeout(ctx, recoveredWait)
	defer cancel()
	select {
	case <-s.unsettled.recovered:
		return nil
	case <-ctx.Done():
		return errNotRecovered
	}
}

var errNotRecovered = authority.Refuse(state.InstanceNotHere, "try another node",
	"this node has just started, and has not reported yet which certificates it was signing when it stopped")
