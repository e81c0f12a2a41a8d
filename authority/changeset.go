package authority

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// partsTime limits one call of executeParts, so that a large change set delays neither the response to its
// last approval nor the leader's other tasks. LeaderTasks continues with the remaining parts.
const partsTime = time.Second

// OpenChangeSet opens one proposal for the caller's parts and later changes.
func (s *Service) OpenChangeSet(ctx context.Context, req Request, parts []string, later []command.Plan) (Result, error) {
	return s.change(ctx, req, permission.ProposalWithdraw, "", func(*state.View) (command.Body, []command.RowRef, error) {
		return &command.OpenChangeSet{ID: "p-" + randomHex(proposalIDBytes), Parts: parts, Later: later,
			Reason: cmp.Or(req.Comment, noReason), ExpiresAt: s.Now().Add(lifecycle.DefaultProposalLife)}, nil, nil
	})
}

// executeParts executes the parts of an approved change set in order, and stops at the first failure.
func (s *Service) executeParts(ctx context.Context, set *lifecycle.Proposal) error {
	began := time.Now()
	for _, part := range s.View().WaitingParts(set) {
		if err := s.execute(ctx, part); err != nil {
			return fmt.Errorf("%s: %w", part.Subject, err)
		}
		if time.Since(began) > partsTime {
			break
		}
	}
	return nil
}

// checkChangeSet is CheckProposal for a change set. Once the set is approved, only its next part can be checked.
func (s *Service) checkChangeSet(v *state.View, set *lifecycle.Proposal) error {
	for _, id := range set.Parts {
		part := v.Proposal(id)
		if part.Status == lifecycle.ProposalExecuted {
			continue
		}
		if part.Status.Ended() {
			return Refuse(state.ProposalNotOpen, "", "its change of %s has ended as %s", part.Subject, part.Status)
		}
		if err := s.CheckProposal(v, part); err != nil || set.Status == lifecycle.ProposalApproved {
			return err
		}
	}
	return nil
}
