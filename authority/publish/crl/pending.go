package crl

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxPendingAge limits how far a CRL's dates can lag behind its signature.
const maxPendingAge = time.Minute

// pendingCRL is a drafted CRL for which no signature has been released.
//
// An attempt must reserve the number and sign within request_age. If the commit takes longer, the
// attempt fails although the log reserves the number. A new draft would need the next number and fail
// in the same way, so the next attempt signs this one, which needs no further commit.
type pendingCRL struct {
	draft     *Draft
	announce  *command.AllocateCRL
	draftedAt time.Time
}

// isReserved reports whether the log's newest CRL number belongs to this draft and this node.
// p may be nil.
func (p *pendingCRL) isReserved(v *state.View) bool {
	if p == nil {
		return false
	}
	row := v.CRLState(p.announce.KID, p.announce.Shard)
	if row == nil || row.Number != p.announce.Number || !bytes.Equal(row.TBSHash, p.announce.TBSHash) {
		return false
	}
	return row.Signer == "" || row.Signer == p.announce.Node // two holders can draft the same bytes
}

// isOutdated reports whether a new draft should replace this one. A newer revocation is no reason for
// that: steady revocations would prevent every CRL. It gets the next one.
func (p *pendingCRL) isOutdated(v *state.View, now time.Time) bool {
	if age := now.Round(0).Sub(p.draftedAt); age < 0 || age > maxPendingAge {
		return true
	}
	if p.isReserved(v) {
		return false
	}
	previous := v.PreviousCRL(p.announce.KID, p.announce.Shard)
	previous.KID = p.announce.KID // unset before the first CRL
	return v.NextCRLNumber(&previous) != p.announce.Number
}

func (m *Maker) dropOutdatedPending(v *state.View) {
	maps.DeleteFunc(m.pending, func(_ listID, p *pendingCRL) bool { return p.isOutdated(v, m.Clock()) })
}

// signPending signs the CRL that an earlier attempt has drafted, or else a new one.
func (m *Maker) signPending(ctx context.Context, v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, shard uint64) (*Draft, []byte, error) {
	id := listID{ca.KID, shard}
	p := m.pending[id]
	delete(m.pending, id)
	if p == nil {
		cert, alg, err := issuerOf(v, ca)
		if err != nil {
			return nil, nil, err
		}
		p = &pendingCRL{draftedAt: m.Clock()}
		if p.draft, p.announce, err = m.draft(v, is, ca, cert, alg, shard); err != nil {
			return nil, nil, err
		}
	}
	announce := p.announce
	if p.isReserved(v) {
		announce = nil
	}
	signature, err := m.Sign(ctx, ca, announce, p.draft.TBS())
	if err != nil && !isFinalRefusal(err) {
		m.pending[id] = p
	}
	return p.draft, signature, err
}

// isFinalRefusal reports whether the log or the signer has refused a CRL for a reason other than time.
func isFinalRefusal(err error) bool {
	refusal, ok := errors.AsType[*authority.Refusal](err)
	return ok && refusal.Code != state.TooLate
}
