package api

import (
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(changing("proposal.combine", wire.PathProposals, "Open one proposal for several of the caller's changes", (*call).combineProposals))
}

func (c *call) combineProposals(req authority.Request, in *wire.CombineProposals) (any, error) {
	req.Comment = in.Comment
	r, err := c.Service.OpenChangeSet(c.r.Context(), req, in.Parts, translate.LaterChanges(in))
	return c.operation(requested{comment: in.Comment}, r, err)
}

// isInSet reports whether a change set stands for p in lists and counts.
func isInSet(p *lifecycle.Proposal) bool { return p.Set != "" }

// changeSetEffects describes what the remaining changes of a set would do.
func changeSetEffects(v *state.View, set *lifecycle.Proposal) (effects []string) {
	for _, part := range v.WaitingParts(set) {
		if body, err := authority.PlanOf(part); err == nil {
			effects = append(effects, proposalEffects(v, body)...)
		}
	}
	if n := set.UnusedLater(); n > 0 {
		effects = append(effects, fmt.Sprintf("%s could then make %d more of the changes in the intent, which depend on the others", set.RequestedBy, n))
	}
	return effects
}
