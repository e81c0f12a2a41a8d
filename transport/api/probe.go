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
	declare(probing("ready", wire.PathReady, "Whether the node can serve reads; for=fresh also requires a quorum, for=sign the ability to sign, for=traffic that no other node is better able to sign, and for=healthy a leader and a fast enough disk and key store; repeat for to combine them", (*call).ready, queryFor))
}

// probing is a GET for supervisors and load balancers. They send parameters that we do not
// know, such as ?verbose from Kubernetes, and would take an error for a broken node.
func probing(name, pattern, summary string, handle func(*call) (any, error), query ...string) *route {
	return &route{name: name, verb: access.OfRoute(name), kind: probe, method: "GET", pattern: pattern, summary: summary, query: query, out: of[wire.Health](), handle: handle}
}

// live only shows that the process answers.
func (c *call) live() (any, error) { return c.healthAnswer(nil), nil }

func (c *call) ready() (any, error) {
	why, err := transport.CheckReady(c.Ready, c.query[queryFor])
	if err != nil {
		return nil, err
	}
	return c.healthAnswer(why), nil
}

func (c *call) healthAnswer(why error) wire.Health {
	out := wire.Health{OK: why == nil, Node: c.Node, Index: c.Service.View().Position().Index}
	if why != nil {
		out.Why, c.status = wire.Text(why.Error()), http.StatusServiceUnavailable
		c.w.Header()["Retry-After"] = []string{"1"}
	}
	return out
}
