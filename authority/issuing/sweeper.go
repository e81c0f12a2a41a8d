package issuing

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Sweeper proposes, on the leader, what is due for certificates. It revokes announced
// certificates that were never recorded, removes old entries from CRLs, revokes the CA
// certificates of instances that are lost or compromised, and warns about certificates
// that expire soon.
type Sweeper struct {
	Ledger ledger.Ledger
	Clock  func() time.Time
	Log    *slog.Logger

	pruned   time.Time // last search for old CRL entries and expiring imported certificates
	imported uint64    // lastImport at that time
	swept    uint64    // caRevision at the last pass
	failures failureStreak
}

// Timing of a Sweeper. The search for old CRL entries reads all of them from the disk. The
// check after a log entry only reads a few rows in memory.
const (
	sweepEvery    = 10 * time.Second
	minSweepPause = 100 * time.Millisecond // between two checks after log entries
	pruneEvery    = 15 * time.Minute
)

// Run proposes what is due until ctx ends.
func (s *Sweeper) Run(ctx context.Context) {
	for ctx.Err() == nil {
		s.watch(ctx)
	}
}

// watch does everything that is due, and then, for sweepEvery, what new log entries make
// due. So the CA certificate of a stolen key is revoked at once.
func (s *Sweeper) watch(ctx context.Context) {
	turn, end := context.WithTimeout(ctx, sweepEvery)
	defer end()
	for thorough := true; turn.Err() == nil; thorough = false {
		moved := s.Ledger.LeadershipChanged() // before the check, so that no change is missed
		v, changed := s.Ledger.View(), (<-chan struct{})(nil)
		if lead := s.Ledger.Leadership(); !lead.Self || !lead.Ready {
			s.failures.note(nil, s.Clock()) // the next leader reports its own
		} else if s.pass(ctx, v, thorough) {
			changed = s.Ledger.Changed(v.Position().Index)
		}
		select {
		case <-turn.Done():
		case <-moved:
			return
		case <-changed:
			background.Wait(turn, minSweepPause)
		}
	}
}

// pass proposes what is due. Unless thorough is set, it only looks at what a log entry can
// have made due. It reports whether everything succeeded: after a failure the caller does
// not try again at every log entry.
func (s *Sweeper) pass(ctx context.Context, v *state.View, thorough bool) (done bool) {
	now := max(lifecycle.Instant(s.Clock().UnixMilli()), v.Clock())
	var bodies []command.Body
	var err error
	revision := caRevision(v)
	if thorough {
		prune := s.Clock().Sub(s.pruned) >= pruneEvery || lastImport(v) != s.imported
		if prune {
			s.pruned, s.imported = s.Clock(), lastImport(v)
		}
		bodies, err = Due(v, now, prune)
	} else if revision != s.swept {
		bodies, err = caRevocations(v, now)
	}
	s.swept = revision
	if err != nil {
		s.Log.Error("look for certificates that are due", "err", err)
	}
	failed := err
	for _, body := range bodies {
		cmd := &command.Command{Body: body, Header: command.Header{At: now, Actor: "system", Node: s.Ledger.NodeID()}}
		if o := state.DryRun(v, cmd); !o.OK() {
			s.Log.Warn("a due change of certificates would be refused", "kind", body.Kind().String(), "reason", o.Code, "detail", o.Detail)
			failed = fmt.Errorf("%s: %w", body.Kind(), o.Err())
			continue
		}
		o, err := s.Ledger.Propose(ctx, cmd)
		if err = accepted(o, err); err != nil {
			s.Log.Warn("a due change of certificates was not made; it is tried again", "kind", body.Kind().String(), "err", err)
			failed = fmt.Errorf("%s: %w", body.Kind(), err)
		}
	}
	s.failures.note(failed, s.Clock())
	return failed == nil
}

// Due lists the commands that are due for certificates. It depends only on its arguments.
// After a read error, it still returns the commands that do not need that record.
func Due(v *state.View, now lifecycle.Instant, prune bool) (bodies []command.Body, err error) {
	lost, failed := v.DueIntents(now, command.MaxRevokeItems)
	if failed == nil && len(lost) > 0 {
		bodies = append(bodies, &command.AbandonIntents{Serials: lost})
	}
	for _, t := range v.CertTallies() {
		if !prune {
			break
		}
		if t.OnCRL == 0 {
			continue
		}
		old, err := v.Prunable(t.KID, command.MaxRevokeItems)
		failed = cmp.Or(failed, err)
		if err == nil && len(old) > 0 {
			bodies = append(bodies, &command.PruneRevoked{Serials: old})
		}
	}
	if w, err := expiryWarning(v, now); err != nil {
		failed = cmp.Or(failed, err)
	} else if w != nil {
		bodies = append(bodies, w)
	}
	revocations, err := caRevocations(v, now)
	if bodies = append(bodies, revocations...); err != nil || !prune {
		return bodies, cmp.Or(failed, err)
	}
	warnings, err := importedWarnings(v, now)
	return append(bodies, warnings...), cmp.Or(failed, err)
}

// RestorableUntil returns until when a CA without holders is not revoked, because `key share` can
// bring its key back and certificates may depend on it. It returns 0 if the key cannot come back.
// Verifiers meanwhile see an expired CRL, as they do while all holders are down.
func RestorableUntil(v *state.View, ca *lifecycle.CACert) lifecycle.Instant {
	switch ver := v.Version(ca.Issuer, ca.Version); {
	case !v.Restorable(ver):
		return 0
	case ver.State == lifecycle.Deactivated && !ver.Provenance().External():
		return v.ListedUntil(ca.Issuer, ca.Version)
	}
	return v.RevocationDataUntil(ca)
}

// VerifiableUntil returns when verifiers stop accepting the certificates of an instance
// that is gone: see LastCRL. gone is false as long as the instance may come back.
func VerifiableUntil(v *state.View, ca *lifecycle.CACert) (at lifecycle.Instant, gone bool) {
	if len(RemainingHolders(v, ca)) > 0 {
		return 0, false
	}
	return LastCRL(v, ca), true
}

// RemainingHolders returns the nodes that have a CA key or may find it again.
func RemainingHolders(v *state.View, ca *lifecycle.CACert) (nodes []lifecycle.NodeID) {
	for _, i := range v.InstancesByKID(ca.KID) {
		switch n := v.Node(i.Node); {
		case i.Condition == lifecycle.Erased || n == nil || n.Status == lifecycle.Removed:
		case i.Condition == lifecycle.Lost && i.Revocation != nil && !i.IsRetained(): // the instance was given up, so it stays lost even if the node finds its key pair again
		default:
			nodes = append(nodes, i.Node)
		}
	}
	return nodes
}

// LastCRL returns nextUpdate of an instance's newest CRL, or the time of its CA certificate
// if it has signed no CRL. Verifiers that require a CRL reject its certificates after that,
// unless it signs another CRL.
func LastCRL(v *state.View, ca *lifecycle.CACert) lifecycle.Instant {
	if crl := v.CRLState(ca.KID, 0); crl != nil {
		return crl.NextUpdate
	}
	return ca.BoundAt
}
