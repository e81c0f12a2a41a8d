package api

import (
	"net/http"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const queryFor = "for" // what the node must be ready for

func init() {
	declare(probing("live", wire.PathLive, "Whether the process answers", (*call).live))
	declare(probing("ready", wire.PathReady, "Whether the node can serve reads; for=fresh also requires a quorum, for=sign the ability to sign, and for=traffic that no other node is better able to sign", (*call).ready, queryFor))
}

// probing is a GET for supervisors and load balancers. They send parameters that we do not
// know, such as ?verbose from Kubernetes, and would take an error for a broken node.
func probing(name, pattern, summary string, handle func(*call) (any, error), query ...string) *route {
	return &route{name: name, verb: access.OfRoute(name), kind: probe, method: "GET", pattern: pattern, summary: summary, query: query, out: of[wire.Health](), handle: handle}
}

// live only shows that the process answers.
func (c *call) live() (any, error) { return c.healthAnswer(nil), nil }

func (c *call) ready() (any, error) {
	what := c.query.Get(queryFor)
	if err := transport.CheckReadyFor(what); err != nil {
		return nil, err
	}
	if c.Ready == nil {
		return c.healthAnswer(nil), nil
	}
	return c.healthAnswer(c.Ready(what)), nil
}

func (c *call) healthAnswer(why error) wire.Health {
	out := wire.Health{OK: why == nil, Node: c.Node, Index: c.Service.View().Position().Index}
	if why != nil {
		out.Why, c.status = wire.Text(why.Error()), http.StatusServiceUnavailable
		c.w.Header()["Retry-After"] = []string{"1"}
	}
	return out
}
