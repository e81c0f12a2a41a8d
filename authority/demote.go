package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// DemoteNode takes a node's vote away. The node stays a member and keeps signing, so no fence is
// needed. checkQuorum returns an error if the other voters in v could not commit the change.
//
// Raft's configuration changes first, as for a removal, so a committed entry means that both steps
// are done. If the leader fails between them, the caller gets no success, and the next leader
// reconciles the two: it restores the vote under signed_changes=required, and otherwise records
// that it is gone.
func (s *Service) DemoteNode(ctx context.Context, req Request, name string, checkQuorum func(*state.View, *lifecycle.Node) error) (Result, error) {
	lead := s.ledger.Leadership()
	if !lead.Self || !lead.Ready {
		return Result{}, ledger.ErrNotLeader
	}
	if err := s.Check(ctx, s.View(), req.Caller, permission.NodeEdit, ""); err != nil {
		return Result{}, s.confirmRefusal(ctx, lead, err)
	}
	s.demoteMu.Lock()
	defer s.demoteMu.Unlock()
	moved := false
	return s.change(ctx, req, permission.NodeEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		n, err := FindNode(v, name)
		if err != nil {
			return nil, nil, err
		}
		body, refs := &command.SetNodeRoles{ID: n.ID, Signer: n.Signer}, []command.RowRef{state.RefNode(n)}
		if moved { // the change is planned again after a conflict
			return body, refs, nil
		}
		if err := s.checkDemotable(n); err != nil {
			return nil, nil, err
		}
		if err := checkQuorum(v, n); err != nil {
			return nil, nil, err
		}
		if err := s.checkQuorumWithout(ctx, n); err != nil { // checkQuorum may not know yet of a voter that has just failed
			return nil, nil, err
		}
		if req.DryRun {
			return body, refs, nil
		}
		if s.full() { // otherwise the entry would be refused after Raft's configuration has changed
			return nil, nil, ErrFull
		}
		if err := s.checkBeforeServers(v, req, body, refs); err != nil {
			return nil, nil, err
		}
		if n.ID == s.ledger.NodeID() {
			return nil, nil, s.handOverLeadership(ctx, req, n, "demote")
		}
		if err := s.members.DemoteVoter(ctx, n.ServerID()); err != nil {
			return nil, nil, fmt.Errorf("change the voters: %w", err)
		}
		moved = true
		return body, refs, nil
	})
}

// checkDemotable refuses a node without a vote, and the only voter.
func (s *Service) checkDemotable(n *lifecycle.Node) error {
	switch {
	case n.Voter:
		return s.checkOtherVoter(n)
	case n.Status == lifecycle.Removed:
		return Refuse(state.NodeNotMember, "chancery node list", "node %s was removed", n.Name)
	case n.Vote != "":
		return Refuse(state.NotAVoter, "demote it once it votes, or run: chancery node remove "+n.Name, "node %s has no vote yet, but its join token promised one", n.Name)
	}
	return Refuse(state.NotAVoter, "chancery node list", "node %s has no vote", n.Name)
}
