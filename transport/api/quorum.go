package api

import (
	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// forecast polls the nodes, and says what a change to n means for the quorum. before is the state
// without the change.
func (c *call) forecast(before *state.View, change health.VoterChange, n *lifecycle.Node) health.Forecast {
	l := c.Service.Ledger()
	s := health.Status{Cluster: health.Cluster{View: before, Now: c.now()}, Self: l.NodeID(), SelfName: c.Node, Leader: l.Leadership().Leader}
	if c.Cluster != nil {
		s.Known = c.Cluster(c.r.Context())
	}
	return s.Forecast(change, n)
}

// addForecast adds the forecast to out, the plan or result of a change to the node in the path.
// Polling the nodes afterwards keeps a silent node from delaying the change itself.
func (c *call) addForecast(out any, before *state.View, change health.VoterChange) {
	op, ok := out.(*wire.Operation)
	if !ok || op == nil {
		return
	}
	n, err := authority.FindNode(before, c.name())
	if err != nil { // the node joined during the request
		return
	}
	switch f := c.forecast(before, change, n); {
	case f.Warning == "":
	case !f.Routine:
		op.Warnings = append(op.Warnings, f.Warning)
	case op.Plan:
		op.Effects = append(op.Effects, f.Warning)
	}
}
