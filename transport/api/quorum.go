package api

import (
	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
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

// warnAboutQuorum adds the forecast to the plan or result of an accepted change to the node in the
// path. Polling the nodes afterwards keeps a silent node from delaying the change itself.
func (c *call) warnAboutQuorum(r *authority.Result, before *state.View, change health.VoterChange) {
	n, err := authority.FindNode(before, c.name())
	if err != nil { // the node joined during the request
		return
	}
	if warning := c.forecast(before, change, n).Warning; warning != "" {
		r.Warnings = append(r.Warnings, warning)
	}
}
