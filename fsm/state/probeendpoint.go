package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/internal/verifier"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// EndpointRound is what one run of a verifier probe has observed at one address or command.
type EndpointRound = verifier.EndpointRound

// SampleCauses are the revocations for which a service should reject one sample, nearest first.
type SampleCauses = verifier.Causes

// RevokedCertificate is one of the certificates of a Revoked.
type RevokedCertificate = verifier.Certificate

// AlsoForServers is the value of Revoked.Untestable for certificates that authenticate servers, and
// perhaps clients. A consumer that verifies only clients can be tested for them.
const AlsoForServers = verifier.AlsoForServers

// MergeEndpoints returns the values of VerifierReport.Endpoints and Probe after a machine's rounds for a
// key. rounds is empty if the agent no longer has a probe.
func (v *View) MergeEndpoints(key lifecycle.KeyID, previous lifecycle.VerifierReport, rounds []EndpointRound, now lifecycle.Instant) ([]lifecycle.ProbedEndpoint, *lifecycle.ProbeResult) {
	previous.Endpoints = slices.Clone(previous.Endpoints)
	for n := range previous.Endpoints {
		e := &previous.Endpoints[n]
		e.Result = v.standingResult(e.Result)
	}
	if len(previous.Endpoints) == 0 && previous.Probe != nil {
		previous.Probe = new(v.standingResult(*previous.Probe))
	}
	endpoints := verifier.EndpointMerge{Purpose: v.Key(key).Purpose, Index: v.Position().Index, Now: now, URLsOf: v.cachedURLReader()}.Merge(previous, rounds)
	return endpoints, verifier.Summarize(endpoints)
}

func (r rows) verifiesOnlyClients(consumer string) bool {
	c := r.Consumer(consumer)
	return c != nil && c.ClientsOnly
}

// EndpointState is the state of one address or command that a machine probes, with respect to a revocation.
type EndpointState struct {
	Target   string
	State    lifecycle.VerifierState
	Detail   string            // why it is not tested, or what its test has omitted
	TestedAt lifecycle.Instant // 0 unless it is tested
}

// EndpointStates returns the endpoints of each of machines, which are from the result of Verifiers for the
// same revocation.
func (v *View) EndpointStates(r Revoked, machines []Verifier, now lifecycle.Instant) [][]EndpointState {
	endpoints := make([][]EndpointState, len(machines))
	check := v.newReportCheck(r, now)
	for n, m := range machines {
		row := v.Confirmation(m.Consumer.Name, m.Key, m.Instance)
		if row == nil {
			continue
		}
		kids := check.kids
		if slices.Contains(check.siblings, m.Key) {
			kids = check.siblingKIDs
		}
		for _, e := range row.Reported().Endpoints {
			result := check.leastSafe(row, kids, func(k *verifier.Revocation) verifier.Result { return k.StateOfEndpoint(row, &e, now) })
			endpoints[n] = append(endpoints[n], EndpointState{e.Target, result.State, result.Detail, result.TestedAt})
		}
	}
	return endpoints
}
