package crl

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A holder of a shared CA key waits this long for each holder that ranks before it.
const (
	takeoverDelay = 5 * time.Second
	// idleTakeoverDelay applies if the stored CRL has all revocations. It keeps holders that
	// cannot fetch from each other from signing in rapid turns.
	idleTakeoverDelay = time.Minute
	// signerGrace is the least time that a holder gets to deliver after it has reserved a number.
	signerGrace = 2 * time.Second
	// signerSyncs is how many syncs it needs for that: two each to apply the entry, to write its audit
	// journal and to store the CRL.
	signerSyncs = 6
)

// standby is what a node tracks about a CRL that another holder normally signs.
type standby struct {
	number   uint64    // of the stored CRL
	atIndex  uint64    // the state that it reflects; 0 = unknown
	dueSince time.Time // when this node first needed a newer one

	signer      lifecycle.NodeID // that allocated the newest number; "" if that CRL is stored
	signerSince time.Time
	signers     int // how many have taken turns since this node last had the newest CRL
}

// grace returns how much longer the holder that reserved the newest number may take to deliver. If
// holders keep overtaking each other, each gets twice as long as the last, whatever delays them.
func (s *standby) grace(now time.Time, syncTime time.Duration) time.Duration {
	doublings := min(max(s.signers-2, 0), 5)
	return min((signerGrace+signerSyncs*syncTime)<<doublings, idleTakeoverDelay) - now.Sub(s.signerSince).Abs()
}

// updateShared signs a shared key's CRL if it is this node's turn, and otherwise fetches it.
// The timer restarts only when a CRL arrives, so a holder that allocates numbers but fails to
// sign does not hold up the others.
func (m *Maker) updateShared(ctx context.Context, v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, shard uint64) (time.Duration, error) {
	signers := v.CASigners(ca)
	rank := slices.Index(signers, m.Ledger.NodeID())
	if rank < 0 {
		return m.fetchOther(ctx, v, ca, shard)
	}
	s, now := m.standbyFor(v, listID{ca.KID, shard}), m.Clock()
	wait, row := m.due(v, is, ca, shard), v.CRLState(ca.KID, shard)
	if (wait == 0 || row.Number != s.number) && (s.dueSince.IsZero() || now.Before(s.dueSince)) {
		s.dueSince = now
	}
	if rank > 0 && !s.dueSince.IsZero() && !m.pending[listID{ca.KID, shard}].isReserved(v) {
		delay, have := takeoverDelay, m.Store.Get(ca.KID, shard)
		if s.atIndex != 0 && s.atIndex >= v.CertTally(ca.KID).RevokedIndex && have.NextUpdate.Sub(now) > time.Hour {
			delay = idleTakeoverDelay
		}
		wait = s.dueSince.Add(time.Duration(rank) * delay).Sub(now)
	}
	if s.signer != m.Ledger.NodeID() && slices.Contains(signers, s.signer) {
		wait = max(wait, s.grace(now, m.SyncTime()))
	}
	// A signer that hangs must not block its own replacement. Allow a second per megabyte.
	megabytes := time.Duration(v.CertTally(ca.KID).OnCRL * entryBytes >> 20)
	fetchCtx, cancel := context.WithTimeout(ctx, takeoverDelay+megabytes*time.Second)
	next, err := m.fetchOther(fetchCtx, v, ca, shard)
	cancel()
	if m.standbyFor(v, listID{ca.KID, shard}) != s { // a newer CRL has arrived
		return pace, err
	}
	if wait <= 0 {
		s.dueSince = now // if this fails, the other holders get their turn first
		return m.signNow(ctx, v, is, ca, shard)
	}
	return min(wait, next), err
}

// standbyFor returns the standby state of a CRL, which is reset for each newly stored CRL.
func (m *Maker) standbyFor(v *state.View, id listID) *standby {
	var number uint64
	if have := m.Store.Get(id.kid, id.shard); have != nil {
		number = have.Number
	}
	s := m.standby[id]
	if s == nil {
		s = &standby{number: number}
	} else if s.number != number {
		s = &standby{number: number, signers: s.signers}
	}
	m.standby[id] = s
	switch row := v.CRLState(id.kid, id.shard); {
	case row == nil:
	case row.Number == number:
		s.atIndex, s.signers = row.AtIndex, 0
	case row.Signer != s.signer:
		s.signer, s.signerSince = row.Signer, m.Clock()
		s.signers++
	}
	return s
}
