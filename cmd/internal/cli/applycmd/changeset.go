package applycmd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
	"github.com/chancery-project/chancery/transport/wire"
)

// sendsParts reports whether the run's proposals go into a change set. A single change needs none.
func (r *run) sendsParts() bool { return r.plan.CanCombine && r.mayWait > 1 }

// combineProposals opens one proposal for the run's parts, and for the changes that they block.
func (r *run) combineProposals() error {
	request := wire.CombineProposals{Comment: cmp.Or(r.s.String("comment"), "chancery apply")}
	var parts []*manifest.Change
	for _, c := range r.plan.Changes {
		if c.Uncombined {
			parts = append(parts, c)
			request.Parts = append(request.Parts, c.Proposal)
		} else if later, ok := c.AsLater(); ok && c.Status == manifest.Blocked {
			request.Later = append(request.Later, later)
		}
	}
	if len(parts) == 0 {
		return nil
	}
	r.s.SetTimeout(r.s.Timeout)
	op, err := r.s.Conn.CombineProposals(r.s.Ctx, request)
	if err != nil {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: rerunHint}, Cause: fmt.Errorf("open one proposal for the changes that need approval: %w", err)}
	}
	for _, c := range parts {
		c.Await(op.Proposal, op.Standing(), op.Needs)
		c.Uncombined = false
	}
	return nil
}

// closeUsedSets withdraws an approved change set once the run has completed it. A set does not end by
// itself if one of its later changes turned out to need no approval.
func (r *run) closeUsedSets() error {
	if slices.ContainsFunc(r.plan.Changes, func(c *manifest.Change) bool { return c.Status != manifest.Applied }) {
		return nil
	}
	for _, approved := range r.plan.ApprovedSets {
		if !r.plan.Completes(&approved) {
			continue
		}
		r.s.SetTimeout(r.s.Timeout)
		set, err := r.s.Conn.Proposal(r.s.Ctx, approved.ID, client.Consistency(wire.Linearizable))
		if err == nil && !set.Status.Ended() {
			_, err = r.s.Conn.WithdrawProposal(r.s.Ctx, set.ID, wire.EndProposal{Comment: "all its changes were applied"})
		}
		if err != nil {
			return fmt.Errorf("close proposal %s: %w", approved.ID, err)
		}
	}
	return nil
}
