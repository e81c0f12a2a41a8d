package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// minAgeLimit is the age up to which every service is assumed to accept an unexpired token.
const minAgeLimit = 2 * time.Minute

var errLimitsAge = errors.New("a rejected test token shows nothing, because the service refuses old tokens before they expire: lower the key's max_ttl to the service's limit")

// ruleOutAge fails unless the service has accepted a token that was as old as the sample at its rejection.
// Otherwise the service may have its own limit on the age of tokens, and still have the revoked key. The
// earliest rejection counts, so that the control reaches that age in a later round.
func (r *round) ruleOutAge(ctx context.Context, sample *tokenSample, control *testToken) error {
	var age time.Duration
	r.tokens.record(r.Target(), func(h *tokenHistory) {
		if _, known := h.RejectedAges[sample.claims.ID]; !known {
			h.RejectedAges[sample.claims.ID] = sample.rejectedAge
		}
		age = h.RejectedAges[sample.claims.ID]
	})
	if h := r.tokens.history(r.Target()); !h.acceptsAge(age) {
		if err := r.checkAgeLimit(ctx, control); err != nil {
			return err
		}
	}
	switch h := r.tokens.history(r.Target()); {
	case h.LimitsAge:
		return errLimitsAge
	case !h.acceptsAge(age):
		return fmt.Errorf("the service rejected the revoked key's test token, but possibly for its age: wait until it has accepted one that is %s old", age.Round(time.Second))
	}
	return nil
}

// checkAgeLimit finds out whether the service still accepts the oldest token that is like t. If it does not,
// it would also reject the token of a revoked key that it still has.
func (p *Prober) checkAgeLimit(ctx context.Context, t *testToken) error {
	_, accepted := p.tokens.valid(t.kid, p.Target())
	n := slices.IndexFunc(accepted, t.hasClaimsOf)
	if n < 0 {
		return nil
	}
	v, err := p.offerToken(ctx, accepted[n])
	if err != nil || v.outcome == unclear {
		return err
	}
	p.tokens.record(p.Target(), func(h *tokenHistory) {
		if v.isRejection() {
			h.LimitsAge, h.AcceptedAge = true, 0
			return
		}
		h.noteAcceptedAge(accepted[n])
		if accepted[n] != t { // the newest token shows nothing about a limit
			h.LimitsAge = false
		}
	})
	return nil
}

func (h *tokenHistory) noteAcceptedAge(t *testToken) {
	h.AcceptedAge = max(h.AcceptedAge, time.Since(t.issuedAt))
}

func (h *tokenHistory) acceptsAge(age time.Duration) bool {
	return age <= max(h.AcceptedAge, minAgeLimit)
}
