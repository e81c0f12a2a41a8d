package consumer

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestOlderAgentKeepsTheAcceptancesOfSeveralEndpoints(t *testing.T) {
	accepts := lifecycle.ProbeResult{Accepted: []lifecycle.ProbedSample{{KID: "old"}}}
	st := &Statement{Probe: &Probe{Rejected: []ProbedSample{{KID: "old"}}, Controls: []string{"new"}}}
	for name, c := range map[string]struct {
		previous lifecycle.VerifierReport
		want     bool
	}{
		"one of two accepts": {lifecycle.VerifierReport{Probe: &accepts, Endpoints: []lifecycle.ProbedEndpoint{{Target: "a"}, {Target: "b", Result: accepts}}}, true},
		"the only one":       {lifecycle.VerifierReport{Probe: &accepts, Endpoints: []lifecycle.ProbedEndpoint{{Target: "b", Result: accepts}}}, false},
		"none accepts":       {lifecycle.VerifierReport{Probe: new(lifecycle.ProbeResult), Endpoints: []lifecycle.ProbedEndpoint{{Target: "a"}, {Target: "b"}}}, false},
	} {
		if _, byEndpoint := endpointsOf(st, &c.previous); byEndpoint != c.want {
			t.Errorf("%s: keeps the endpoints: %t", name, byEndpoint)
		}
	}
}
