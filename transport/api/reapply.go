package api

import (
	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("node.reapply", wire.PathReapply, "Reapply the revocations that only this node still has", (*call).reapplyNode).answers(of[wire.Reapplied]()))
}

func (c *call) reapplyNode(req authority.Request, _ *wire.Reapply) (any, error) {
	if c.LostEntries == nil {
		if err := c.may(permission.NodeEdit, ""); err != nil {
			return nil, err
		}
		return nil, wire.Errorf(wire.NotAvailable, "this node cannot read the entries of other nodes")
	}
	r, err := c.Service.Reapply(c.r.Context(), req, c.name(), c.LostEntries)
	if err != nil {
		return nil, err
	}
	out := &wire.Reapplied{Node: c.name(), Plan: req.DryRun, Fenced: !req.DryRun, Count: len(r.Missing), Withdrawals: []string{},
		ReviewCount: len(r.Review), Review: append([]string{}, r.Review[:min(len(r.Review), wire.MaxReappliedLines)]...)}
	for _, w := range r.Missing[:min(len(r.Missing), wire.MaxReappliedLines)] {
		out.Withdrawals = append(out.Withdrawals, w.String())
	}
	for _, o := range r.Outcomes {
		if c.Service.View().Fence(o.Index) == nil {
			continue
		}
		if _, out.Fenced = c.await(o, authority.Fenced); !out.Fenced {
			c.status = accepted
			break
		}
	}
	c.snap.View = c.Service.View()
	out.Position = transport.Position(c.snap.Position())
	return out, nil
}
