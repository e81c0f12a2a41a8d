package api

import (
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func probedEndpoints(r lifecycle.VerifierReport) (out []wire.ProbedEndpoint) {
	for _, e := range r.Endpoints {
		out = append(out, wire.ProbedEndpoint{Target: e.Target, Result: health.EndpointText(e), Removed: e.IsRemoved(), Failing: health.EndpointFails(e)})
	}
	return out
}

func verifierEndpoints(endpoints []state.EndpointState) *[]wire.VerifierEndpoint {
	if len(endpoints) == 0 {
		return nil
	}
	var out []wire.VerifierEndpoint
	for _, e := range endpoints {
		out = append(out, wire.VerifierEndpoint{Target: e.Target, State: e.State, Detail: e.Detail, TestedAt: wire.Time(e.TestedAt)})
	}
	return &out
}
