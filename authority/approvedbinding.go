package authority

import (
	"cmp"
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ProposeBinding is Bind for a binding that needs approval. The binding refers to its proposal, and works
// once that is executed.
func (s *Service) ProposeBinding(ctx context.Context, req Request, principal, issuer string, ttl lifecycle.Milliseconds, uses int) (Result, Binding, error) {
	if uses < 0 || uses > MaxBindingUses {
		return Result{}, Binding{}, Refuse(state.Invalid, "", "a binding can have 1 to %d uses, not %d", MaxBindingUses, uses)
	}
	b := Binding{ID: randomHex(bindingIDBytes), Principal: principal, Issuer: lifecycle.KeyID(issuer), Uses: uses,
		ExpiresAt: req.SignedTime(s.Now().Add(cmp.Or(ttl, DefaultBindingTTL)))}
	r, err := s.change(ctx, req, permission.TokenEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		return &command.AuthorizeBinding{Principal: principal, Issuer: b.Issuer, Uses: uses, ExpiresAt: b.ExpiresAt}, nil, checkBinding(v, &b)
	})
	if err != nil || r.DryRun {
		return r, Binding{}, err
	}
	if r.Outcome.Replayed { // a retry is not signed again
		return r, Binding{}, Refuse(state.AlreadyExists, "withdraw its proposal, and create another binding", "this request already created a binding, whose key cannot be shown again")
	}
	v := s.View()
	p := ProposalOf(v, r.Outcome)
	if p != nil {
		b.Proposal, req.Caller.Source = p.ID, p.OpenedWith.Source
	}
	b.setSource(v, req.Caller)
	return r, b, nil
}

// Expiry returns when the binding expires. approved is false while the binding waits for approval, and if it
// will never get it.
func (b *Binding) Expiry(v *state.View) (expires lifecycle.Instant, approved bool) {
	if b.Proposal == "" {
		return b.ExpiresAt, true
	}
	p := v.Proposal(b.Proposal)
	if p == nil || p.Status != lifecycle.ProposalExecuted {
		return 0, false
	}
	return b.ExpiresAt.Add(lifecycle.Milliseconds(p.EndedAt - p.OpenedAt)), true
}
