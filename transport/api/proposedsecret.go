package api

import (
	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// proposedSecret returns the plan and the operation of a request for a secret that became a proposal.
// op is nil if the request needed no approval.
func proposedSecret[B command.Body](c *call, r authority.Result) (plan B, op *wire.Operation) {
	v := c.Service.View()
	p := authority.ProposalOf(v, r.Outcome)
	if p == nil || r.DryRun {
		return plan, nil
	}
	body, _ := authority.PlanOf(p) // Apply has opened it
	plan, ok := body.(B)
	if !ok {
		return plan, nil
	}
	op = &wire.Operation{RequestID: r.RequestID, Verb: c.route.verb.Title(), Actor: c.caller.Principal, Next: []string{}}
	c.proposed(op, v, p)
	return plan, op
}

func tokenEffects(p *planned, c *command.AddToken) {
	p.say("the requester would have a token with all permissions of %s", c.Principal)
}

func joinTokenEffects(p *planned, c *command.AddJoinToken) {
	p.say("the requester could add one node to the cluster")
	if n := p.v.Node(c.Place.Replaces); n != nil {
		p.say("the new node would replace node %s", n.Name)
	}
	switch c.Place.Vote {
	case lifecycle.VoteSoon:
		p.say("the new node would get a vote")
	case lifecycle.VoteSpare:
		p.say("the new node would be a spare, and could get the vote of a dead voter")
	}
	if c.Place.Signer {
		p.say("the new node would be a signer, and could hold keys")
	}
}
