package translate

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	register(wire.PathProposals, (*builder).combineProposals)
	register(wire.PathProposeBinding, (*builder).proposeBinding)
}

// LaterChanges returns the later changes in a request for a change set.
func LaterChanges(in *wire.CombineProposals) (plans []command.Plan) {
	for _, c := range in.Later {
		plans = append(plans, command.Plan{Kind: command.Kind(c.Kind), Body: c.Plan})
	}
	return plans
}

func (b *builder) combineProposals() command.Body {
	in := request[wire.CombineProposals](b)
	return &command.OpenChangeSet{Parts: in.Parts, Later: LaterChanges(in)}
}

func (b *builder) proposeBinding() command.Body {
	in := request[wire.BindAccount](b)
	return &command.AuthorizeBinding{Principal: in.Principal, Issuer: lifecycle.KeyID(in.Issuer), Uses: in.Uses,
		ExpiresAt: b.expiry(planned[command.AuthorizeBinding](b).ExpiresAt, cmp.Or(in.TTL, compose.BindingTTL))}
}
