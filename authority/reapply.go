package authority

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/lostentries"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// LostEntries reaches the nodes that have applied entries which the leader lacks.
type LostEntries interface {
	Source(lifecycle.NodeID) lostentries.Source
	// MarkReapplied tells the node that it can be rebuilt.
	MarkReapplied(context.Context, lifecycle.NodeID) error
}

// Reapplied is the result of Reapply.
type Reapplied struct {
	lostentries.Plan
	Outcomes []state.Outcome // of the commands; none in a dry run
}

// Reapply commits the withdrawals that the named node has applied and the cluster has lost. A retry
// continues where an interrupted request stopped.
func (s *Service) Reapply(ctx context.Context, req Request, name string, nodes LostEntries) (r Reapplied, err error) {
	if lead := s.ledger.Leadership(); !lead.Self || !lead.Ready {
		return r, ledger.ErrNotLeader
	}
	if err := s.decide(ctx, s.View(), req, permission.NodeEdit); err != nil {
		return r, err
	}
	n, err := FindNode(s.View(), name)
	if err != nil {
		return r, err
	}
	history, err := nodes.Source(n.ID).Fetch(ctx, s.View())
	switch {
	case errors.Is(err, lostentries.ErrNoConflict):
		return r, Refuse(state.PreconditionFailed, "chancery status", "node %s reports no entries that the cluster has lost", n.Name)
	case err != nil:
		return r, Refuse(state.PreconditionFailed, "check that the node is running: chancery status", "cannot read the lost entries from node %s: %v", n.Name, err)
	}
	r.Plan, err = history.Plan(s.View(), n, command.Header{At: s.Now(), Actor: req.Caller.Principal, Node: s.ledger.NodeID()})
	if err != nil || req.DryRun {
		return r, err
	}
	req.RequestID = "" // each entry is a separate request
	for _, body := range r.Commands {
		done, err := s.change(ctx, req, permission.NodeEdit, "", func(*state.View) (command.Body, []command.RowRef, error) { return body, nil, nil })
		if err != nil {
			return r, fmt.Errorf("reapply the withdrawals of node %s: %w", n.Name, err)
		}
		r.Outcomes = append(r.Outcomes, done.Outcome)
		if len(r.Review) == 0 && slices.ContainsFunc(done.Outcome.Groups, state.GroupOutcome.NeedsReview) {
			r.Review = []string{"the state changed while the command ran: run the command again"}
		}
	}
	if len(r.Review) == 0 {
		if err := nodes.MarkReapplied(ctx, n.ID); err != nil {
			r.Review = []string{fmt.Sprintf("node %s could not be notified (%v): run the command again", n.Name, err)}
		}
	}
	return r, nil
}
