package consumer

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// An Endpoint is how one address or command responded to a probe.
type Endpoint struct {
	Target string
	Result Probe // without Endpoints

	AcceptedControls []ProbedSample // certificates
	AcceptsForgery   bool
	Untestable       []string // revoked kids for which the agent has no test JWT left
	Pending          bool     // the probe is still running, so only its acceptances count
	Resumption       lifecycle.Resumption
	WithoutSession   []ProbedSample // those in Result.Rejected that were not also offered in a session
}

func (e *Endpoint) isConclusive() bool {
	return !e.Pending && !e.AcceptsForgery && e.Result.Inconclusive == ""
}

// hasEndpoints and isPending accept a nil probe.
func (p *Probe) hasEndpoints() bool { return p != nil && len(p.Endpoints) > 0 }

func (p *Probe) isPending() bool {
	return p != nil && slices.ContainsFunc(p.Endpoints, func(e Endpoint) bool { return e.Pending })
}

// isRetraction reports whether the statement only takes back the machine's files. No other statement has a
// probe without endpoints.
func (st *Statement) isRetraction() bool {
	return st.NoFiles && st.Probe.Inconclusive != "" && st.Probe.longestList() == 0
}

func checkEndpoints(endpoints []Endpoint) error {
	invalid := func(format string, args ...any) error { return authority.Refuse(state.Invalid, "", format, args...) }
	if len(endpoints) > lifecycle.MaxEndpoints {
		return invalid("a probe can report at most %d endpoints", lifecycle.MaxEndpoints)
	}
	seen := map[string]bool{}
	for _, e := range endpoints {
		switch err := cmp.Or(lifecycle.CheckProbeTarget(e.Target), e.Resumption.Check()); {
		case err != nil:
			return invalid("%v", err)
		case seen[e.Target]:
			return invalid("the probe reports the endpoint %q twice", e.Target)
		case e.Result.hasEndpoints():
			return invalid("the result of an endpoint cannot have endpoints")
		case max(e.Result.longestList(), len(e.AcceptedControls), len(e.Untestable), len(e.WithoutSession)) > lifecycle.MaxReportItems:
			return invalid("a probe can report at most %d samples and controls", lifecycle.MaxReportItems)
		}
		seen[e.Target] = true
	}
	return nil
}

// addProbe merges the probe of a statement, which may have none, with the machine's previous report. report
// already describes the files.
func (s *Service) addProbe(v *state.View, st *Statement, previous, report *lifecycle.VerifierReport) error {
	reader := &roundReader{view: v, now: s.now(), report: report, samples: map[ProbedSample]*knownSample{}}
	endpoints, byEndpoint := endpointsOf(st, previous)
	if !byEndpoint {
		var round *state.ProbeRound
		if st.Probe != nil {
			read, err := reader.round(st.Probe)
			if err != nil {
				return err
			}
			round = &read.Round
		}
		report.Probe = v.MergeProbe(previous.Probe, round, s.now())
		return nil
	}
	rounds := make([]state.EndpointRound, len(endpoints))
	for n := range endpoints {
		round, err := reader.endpointRound(&endpoints[n])
		if err != nil {
			return err
		}
		rounds[n] = *round
	}
	standing := *previous
	if st.NoFiles && previous.Files != lifecycle.NoFiles {
		standing = withoutRejections(standing) // the agent retracts its files, which the service may load
	}
	report.Endpoints, report.Probe = v.MergeEndpoints(st.Key, standing, rounds, s.now())
	return nil
}

// endpointsOf returns the endpoints of a statement, and whether the machine's record has them. It keeps them
// when the probe is removed and when the agent retracts its files, so that no acceptance loses its target.
func endpointsOf(st *Statement, previous *lifecycle.VerifierReport) (endpoints []Endpoint, byEndpoint bool) {
	p := st.Probe
	switch {
	case p.hasEndpoints():
		return p.Endpoints, true
	case len(previous.Endpoints) == 0:
		return nil, false
	case p == nil:
		return nil, true
	}
	for _, e := range previous.Endpoints {
		if !e.IsRemoved() {
			endpoints = append(endpoints, Endpoint{Target: e.Target, Result: *p})
		}
	}
	return endpoints, true
}

func withoutRejections(r lifecycle.VerifierReport) lifecycle.VerifierReport {
	if r.Probe != nil {
		r.Probe = new(*r.Probe)
		r.Probe.Rejected = nil
	}
	r.Endpoints = slices.Clone(r.Endpoints)
	for n := range r.Endpoints {
		r.Endpoints[n].Result.Rejected = nil
	}
	return r
}

func (r *roundReader) endpointRound(e *Endpoint) (*state.EndpointRound, error) {
	round, err := r.round(&e.Result)
	if err != nil {
		return nil, err
	}
	round.Target, round.AcceptsForgery, round.Pending = e.Target, e.AcceptsForgery, e.Pending
	round.Untestable = filter(e.Untestable, func(kid string) bool { return r.view.VersionByKID(kid) != nil })
	if r.view.Cluster().Format >= command.Format10 {
		round.Resumption = e.Resumption
	}
	for _, sample := range e.WithoutSession {
		serial, err := lifecycle.ParseSerial(sample.Serial)
		if err != nil {
			return nil, authority.Refuse(state.Invalid, "", "%v", err)
		}
		round.WithoutSession = append(round.WithoutSession, serial.String())
	}
	if e.Pending { // the service may have accepted these before it got the reported files
		round.Accepted = slices.DeleteFunc(round.Accepted, func(causes state.SampleCauses) bool { return causes[0].Test })
	}
	// A control may have been revoked since the probe, and a sample was revoked before it. Either way, the
	// service took the certificate for valid.
	for _, sample := range slices.Concat(e.AcceptedControls, e.Result.Accepted) {
		known, err := r.lookup(sample)
		if err != nil {
			return nil, err
		}
		if known != nil && known.cert != nil && r.canStandForOthers(known.cert) {
			c := known.cert
			round.Valid = append(round.Valid, lifecycle.ProbedSample{KID: c.IssuerKID, Serial: c.Serial.String(), NotAfter: c.NotAfter,
				Test: c.Test, CoversBefore: c.UnusedBefore()})
		}
	}
	return round, nil
}

// canStandForOthers reports whether the acceptance of a certificate is worth a write, because its rejection
// could then stand for more revocations.
func (r *roundReader) canStandForOthers(c *lifecycle.Certificate) bool {
	if c.Test {
		return c.UnusedBefore() != 0
	}
	return !c.SSH() && r.view.CertTally(c.IssuerKID).RevokedIndex != 0
}

// undecidedKIDs returns the kids that a machine without files accepted at its last report, and about which
// this probe is undecided. Those that are published must not have been refused by any endpoint.
func (s *Service) undecidedKIDs(v *state.View, st *Statement, published []string) []string {
	old := v.Confirmation(st.Consumer, st.Key, st.Instance)
	if old == nil || !old.Standing(s.now()) || old.Reported().Files != lifecycle.NoFiles {
		return nil
	}
	endpoints := st.Probe.Endpoints
	if !slices.ContainsFunc(endpoints, func(e Endpoint) bool { return !e.isConclusive() }) {
		return nil
	}
	return filter(old.KIDs, func(kid string) bool {
		refuses := func(e Endpoint) bool { return e.isConclusive() && !e.Result.accepts(kid) }
		return !hasKID(published, kid) || !slices.ContainsFunc(endpoints, refuses)
	})
}

// sameEndpoint reports whether the record b shows nothing that the earlier record a does not.
func sameEndpoint(a, b lifecycle.ProbedEndpoint) bool {
	hasNewValid := slices.ContainsFunc(b.Valid, func(s lifecycle.ProbedSample) bool { return !slices.Contains(a.Valid, s) })
	return !hasNewValid && reflect.DeepEqual(essenceOf(a), essenceOf(b))
}

// essenceOf omits the accepted controls, the times of the rejections, and the certificates that stood for
// a revoked CA.
func essenceOf(e lifecycle.ProbedEndpoint) lifecycle.ProbedEndpoint {
	e.Valid = nil
	e.Result.Rejected = slices.Clone(e.Result.Rejected)
	for n := range e.Result.Rejected {
		s := &e.Result.Rejected[n]
		s.At = 0
		if s.Index == 0 {
			s.Serial = ""
		}
	}
	slices.SortStableFunc(e.Result.Rejected, func(a, b lifecycle.ProbedSample) int { return cmp.Compare(a.KID, b.KID) })
	return e
}
