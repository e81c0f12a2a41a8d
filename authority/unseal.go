package authority

import (
	"context"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ReportSeal records a seal that was set on the node's own machine. The node obeys it
// already. No right is needed, because the node only limits itself.
func (p *Peer) ReportSeal(ctx context.Context, c *command.ReportSeal) (state.Outcome, error) {
	return p.propose(ctx, "node.seal", c.Node, c)
}

// UnsealNode removes a seal from a node. With id "" it must have only one.
func (s *Service) UnsealNode(ctx context.Context, req Request, name, id, reason string) (Result, error) {
	if reason == "" {
		return Result{}, Refuse(state.Invalid, "--reason 'drill is over'", "to lift a seal needs a reason")
	}
	return s.change(ctx, req, permission.NodeUnseal, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		n, err := FindNode(v, name)
		if err != nil {
			return nil, nil, err
		}
		which := id
		if which == "" {
			if which, err = onlySeal(n); err != nil {
				return nil, nil, err
			}
		}
		return &command.LiftSeal{Node: n.ID, ID: which, Reason: reason}, []command.RowRef{state.RefNode(n)}, nil
	})
}

// onlySeal returns the id of the node's only seal.
func onlySeal(n *lifecycle.Node) (string, error) {
	var ids []string
	for _, s := range n.Seals {
		if s.LiftedAt == 0 {
			ids = append(ids, s.ID)
		}
	}
	switch len(ids) {
	case 0:
		return "", Refuse(state.SealNotFound, "chancery node show "+n.Name, "node %s has no seal that holds; one it could not report yet is lifted once it has", n.Name)
	case 1:
		return ids[0], nil
	}
	return "", Refuse(state.Invalid, "--id "+ids[0], "node %s has %d seals, lift them one by one: %s", n.Name, len(ids), strings.Join(ids, ", "))
}
