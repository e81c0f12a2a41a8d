package verifier

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// maxValidPerKey limits ProbedEndpoint.Valid for each CA key, once for test certificates and once for others.
	maxValidPerKey = 4
	// maxRejectedPerKey limits the rejected certificates of a CA key that an endpoint's record keeps.
	maxRejectedPerKey = 16

	// outageGrace is how long the rejection of a certificate still counts while the probe is inconclusive.
	outageGrace = lifecycle.Hour

	// earlierProbes is the target of acceptances whose own target is unknown, or does not fit into the record.
	earlierProbes = "(earlier probes)"
)

// An EndpointRound is what one run of a probe has observed at one address or command.
type EndpointRound struct {
	Round
	Target         string
	Pending        bool // the round has not finished, so only its acceptances count
	AcceptsForgery bool

	Valid     []lifecycle.ProbedSample // the certificates that the service accepted, whether or not they are revoked
	Undecided []string                 // the CA keys whose test certificates it accepted just after their revocation

	Untestable []string // see lifecycle.ProbedEndpoint
	Resumption lifecycle.Resumption
}

// An EndpointMerge turns the rounds of one report into the records of the machine's endpoints.
type EndpointMerge struct {
	Purpose lifecycle.Purpose
	Index   uint64 // the last log entry
	Now     lifecycle.Instant
	URLsOf  URLReader
}

// coversDespiteCache is Covers for a service that may cache the status of each certificate, as with OCSP.
//
// Such a service can reject a certificate that it has never seen, and still accept one that was revoked
// earlier or by the same entry. But if it accepted the certificate first, its cache had an entry for it that
// was newer than those of all revocations before CoversBefore. That entry has expired, so theirs have too.
func coversDespiteCache(rejected, other lifecycle.ProbedSample) bool {
	switch {
	case !Covers(rejected, other):
		return false
	case isOfKey(rejected):
		return true
	case other.Test: // it matters only for the revocations that it stands for
		return rejected.CoversBefore >= max(other.CoversBefore, 1)
	}
	isSame := rejected.Serial != "" && rejected.Serial == other.Serial
	return isSame || other.Index < rejected.CoversBefore
}

// Merge returns the records of the endpoints in rounds, followed by those of removed endpoints that still
// have acceptances. previous has only revocations that stand.
//
// Only an endpoint that was added with the removal or later can clear such an acceptance, as after the
// correction of a URL. One that was probed all along is another service, and so is one with another host or
// program, unless it replaces the machine's only one.
func (m EndpointMerge) Merge(previous lifecycle.VerifierReport, rounds []EndpointRound) []lifecycle.ProbedEndpoint {
	records := m.recordsOf(previous, rounds)
	hadOne := len(slices.DeleteFunc(slices.Clone(records), func(e lifecycle.ProbedEndpoint) bool { return e.IsRemoved() })) == 1
	var endpoints []lifecycle.ProbedEndpoint
	var finished []*Round // by endpoint; nil if pending
	for _, round := range rounds {
		record := lifecycle.ProbedEndpoint{Target: round.Target, AddedIndex: m.Index}
		if n := slices.IndexFunc(records, func(e lifecycle.ProbedEndpoint) bool { return e.Target == round.Target }); n >= 0 {
			record = records[n]
			record.RemovedIndex, record.WasAlone = 0, false
			records = slices.Delete(records, n, n+1)
		}
		var counted *Round
		if round.Pending {
			m.addAcceptances(&record, round)
		} else {
			counted = m.update(&record, round)
		}
		if round.Resumption == lifecycle.ResumptionAccepted || (counted != nil && counted.isConclusive()) {
			record.Resumption = round.Resumption
		}
		endpoints = append(endpoints, record)
		finished = append(finished, counted)
	}
	for _, old := range records {
		removed := lifecycle.ProbedEndpoint{Target: old.Target, AddedIndex: old.AddedIndex, RemovedIndex: cmp.Or(old.RemovedIndex, m.Index)}
		removed.WasAlone = old.WasAlone || (hadOne && !old.IsRemoved())
		removed.Resumption = old.Resumption
		removed.Result.Accepted = new(Round).acceptances(old.Result.Accepted, m.Now)
		var successors []*Round
		for n, round := range finished {
			mayBeSame := removed.WasAlone || serviceOf(endpoints[n].Target) == serviceOf(old.Target)
			missesSessions := old.Resumption == lifecycle.ResumptionAccepted && endpoints[n].Resumption == lifecycle.ResumptionUntested
			if mayBeSame && !missesSessions && endpoints[n].AddedIndex >= removed.RemovedIndex {
				successors = append(successors, round)
			}
		}
		removed.Result.Accepted = slices.DeleteFunc(removed.Result.Accepted, func(s lifecycle.ProbedSample) bool {
			return len(successors) > 0 && !slices.ContainsFunc(successors, func(r *Round) bool { return r == nil || !r.clears(s) })
		})
		if len(removed.Result.Accepted) > 0 {
			endpoints = append(endpoints, removed)
		}
	}
	return m.limitEndpoints(endpoints)
}

// serviceOf returns a target without its hash, and without the path of a URL.
func serviceOf(target string) string {
	target, _, _ = strings.Cut(target, " (")
	scheme, rest, isURL := strings.Cut(target, "://")
	if !isURL {
		return target
	}
	host, _, _ := strings.Cut(rest, "/")
	return scheme + "://" + host
}

// recordsOf converts the result of an agent that did not name its endpoint. Such an agent had only one, so a
// single endpoint continues its record.
func (m EndpointMerge) recordsOf(previous lifecycle.VerifierReport, rounds []EndpointRound) []lifecycle.ProbedEndpoint {
	switch {
	case len(previous.Endpoints) > 0 || previous.Probe == nil:
		return slices.Clone(previous.Endpoints)
	case len(rounds) == 1:
		return []lifecycle.ProbedEndpoint{{Target: rounds[0].Target, Result: *previous.Probe, AddedIndex: m.Index}}
	}
	return []lifecycle.ProbedEndpoint{{Target: earlierProbes, Result: *previous.Probe}}
}

// addAcceptances merges a pending round into the record of its endpoint.
func (m EndpointMerge) addAcceptances(e *lifecycle.ProbedEndpoint, observed EndpointRound) {
	isNew := func(c Causes) bool { return !containsSample(e.Result.Accepted, c[0]) }
	if slices.ContainsFunc(observed.Accepted, isNew) {
		e.Result.Rejected = nil // the service has changed
	}
	e.Result.Accepted = (&Round{Accepted: observed.Accepted}).acceptances(e.Result.Accepted, m.Now)
	if !e.AcceptsForgery {
		e.Valid = newestValid(slices.Concat(observed.Valid, e.Valid), m.Now)
	}
}

// update merges a finished round into the record of its endpoint. It returns the round as it has counted.
func (m EndpointMerge) update(e *lifecycle.ProbedEndpoint, observed EndpointRound) *Round {
	round := observed.Round
	round.mayCacheStatuses = m.Purpose == lifecycle.ForCertificate
	round.urlsOf = m.URLsOf
	if observed.AcceptsForgery {
		round.Inconclusive = cmp.Or(round.Inconclusive, "the service accepts a forgery")
		e.Result.Rejected, e.Valid, observed.Valid = nil, nil, nil
	}
	undecided := slices.Concat(observed.Undecided, round.applyAcceptances(e))
	if round.Inconclusive == "" {
		e.Result.Rejected = markMissing(e.Result.Rejected, undecided, m.Now)
	} else {
		e.Result.Rejected = markMissing(e.Result.Rejected, nil, m.Now.Add(outageGrace))
	}
	result := cmp.Or(Merge(e.Result, &round, m.Now), new(lifecycle.ProbeResult))
	if !round.isConclusive() {
		result.RefusedKeys = e.Result.RefusedKeys
		if len(round.Accepted) == 0 { // the acceptances on record are no newer than these rejections
			result.Rejected = e.Result.Rejected
		}
	}
	result.Rejected = limitRejections(result.Rejected)
	e.Result = *result
	e.Valid = newestValid(slices.Concat(observed.Valid, e.Valid), m.Now)
	e.HasControl = round.HasControl
	if round.isConclusive() {
		e.Untestable = slices.DeleteFunc(slices.Clone(observed.Untestable), func(kid string) bool {
			return containsSample(result.Rejected, lifecycle.ProbedSample{KID: kid})
		})
	}
	e.AcceptsForgery = observed.AcceptsForgery || (e.AcceptsForgery && !round.isConclusive())
	return &round
}

// applyAcceptances sets CoversBefore for the rejected certificates that the endpoint had accepted. It moves
// the other test certificates to Refused, and returns their CA keys.
func (r *Round) applyAcceptances(e *lifecycle.ProbedEndpoint) (undecided []string) {
	known := slices.Concat(e.Valid, e.Result.Rejected)
	var rejected []Causes
	for _, causes := range r.Rejected {
		causes = slices.Clone(causes)
		nearest := &causes[0]
		for _, s := range known {
			if !isOfKey(*nearest) && s.Serial == nearest.Serial {
				nearest.CoversBefore = max(nearest.CoversBefore, s.CoversBefore)
			}
		}
		if nearest.Test && nearest.CoversBefore == 0 {
			r.Refused = append(slices.Clip(r.Refused), causes)
			undecided = append(undecided, nearest.KID)
		} else {
			rejected = append(rejected, causes)
		}
	}
	r.Rejected = rejected
	return undecided
}

// markMissing makes the earlier rejections of certificates stop counting at a time, if not earlier. Merge
// replaces those that the round repeats. It spares the CA keys whose next test is undecided.
func markMissing(rejected []lifecycle.ProbedSample, undecided []string, at lifecycle.Instant) []lifecycle.ProbedSample {
	rejected = slices.Clone(rejected)
	for n, s := range rejected {
		switch {
		case isOfKey(s) || !isRepeated(s, at):
		case slices.Contains(undecided, s.KID):
			rejected[n].MissingSince = 0 // an outage has ended in time
		default:
			rejected[n].MissingSince = at
		}
	}
	return rejected
}

// limitRejections sorts the rejections by how much they stand for, and drops the last ones of each CA key.
func limitRejections(rejected []lifecycle.ProbedSample) (kept []lifecycle.ProbedSample) {
	keys := slices.DeleteFunc(slices.Clone(rejected), func(s lifecycle.ProbedSample) bool { return !isOfKey(s) })
	certificates := slices.DeleteFunc(rejected, isOfKey)
	slices.SortFunc(certificates, func(a, b lifecycle.ProbedSample) int {
		return cmp.Or(cmp.Compare(b.CoversBefore, a.CoversBefore), cmp.Compare(b.Index, a.Index), cmp.Compare(a.Serial, b.Serial))
	})
	counts := map[string]int{}
	for _, s := range slices.Concat(keys, certificates) {
		if counts[s.KID]++; counts[s.KID] <= maxRejectedPerKey {
			kept = append(kept, s)
		}
	}
	return kept
}

// newestValid returns the unexpired certificates whose rejection would stand for most, test certificates first.
func newestValid(valid []lifecycle.ProbedSample, now lifecycle.Instant) []lifecycle.ProbedSample {
	slices.SortFunc(valid, func(a, b lifecycle.ProbedSample) int {
		return cmp.Or(cmp.Compare(b.CoversBefore, a.CoversBefore), cmp.Compare(a.Serial, b.Serial))
	})
	type group struct {
		kid  string
		test bool
	}
	var tests, others []lifecycle.ProbedSample
	counts := map[group]int{}
	for _, s := range slices.Compact(valid) {
		g := group{s.KID, s.Test}
		if hasExpired(s, now) || counts[g] == maxValidPerKey {
			continue
		}
		counts[g]++
		if s.Test {
			tests = append(tests, s)
		} else {
			others = append(others, s)
		}
	}
	return append(tests, others...)
}

// limitEndpoints makes the records fit into a report. It joins the removed endpoints if they are too many.
func (m EndpointMerge) limitEndpoints(endpoints []lifecycle.ProbedEndpoint) []lifecycle.ProbedEndpoint {
	if len(endpoints) > lifecycle.MaxEndpoints+1 {
		joined := lifecycle.ProbedEndpoint{Target: earlierProbes}
		for _, e := range endpoints {
			if e.IsRemoved() {
				joined.Result.Accepted = append(joined.Result.Accepted, e.Result.Accepted...)
				joined.RemovedIndex = max(joined.RemovedIndex, e.RemovedIndex)
			}
		}
		joined.Result.Accepted = new(Round).acceptances(joined.Result.Accepted, m.Now)
		endpoints = append(slices.DeleteFunc(endpoints, func(e lifecycle.ProbedEndpoint) bool { return e.IsRemoved() }), joined)
	}
	most := lifecycle.MaxEndpointItems(len(endpoints))
	for n := range endpoints {
		e, r := &endpoints[n], &endpoints[n].Result
		e.Valid = first(e.Valid, most)
		e.Untestable = first(e.Untestable, most-len(e.Valid))
		r.Accepted, r.Rejected = first(r.Accepted, most), first(r.Rejected, most)
		r.RefusedKeys, r.Withdrawn = first(r.RefusedKeys, most), first(r.Withdrawn, most)
	}
	return endpoints
}

// first returns at most n items, and nil instead of an empty list, as a decoded row has.
func first[T any](list []T, n int) []T {
	if len(list) == 0 || n == 0 {
		return nil
	}
	return list[:min(len(list), n)]
}

// Summarize returns the value of VerifierReport.Probe for these endpoints, or nil if there is none. It has
// everything that is wrong with any of them, and no rejections.
func Summarize(endpoints []lifecycle.ProbedEndpoint) *lifecycle.ProbeResult {
	if len(endpoints) == 0 {
		return nil
	}
	sum := new(lifecycle.ProbeResult)
	for _, e := range endpoints {
		if sum.Inconclusive == "" && e.Result.Inconclusive != "" {
			cause := e.Result.Inconclusive
			if len(endpoints) > 1 {
				cause = e.Target + ": " + cause
			}
			sum.Inconclusive = strings.ToValidUTF8(cause[:min(len(cause), lifecycle.MaxNameTextBytes)], "")
		}
		sum.Accepted = append(sum.Accepted, e.Result.Accepted...)
		sum.RefusedKeys = append(sum.RefusedKeys, e.Result.RefusedKeys...)
		sum.Withdrawn = append(sum.Withdrawn, e.Result.Withdrawn...)
		sum.HasRejected = sum.HasRejected || e.Result.HasRejected
	}
	sum.Accepted = new(Round).acceptances(sum.Accepted, 0)
	sum.RefusedKeys = limit(slices.Compact(slices.Sorted(slices.Values(sum.RefusedKeys))))
	sum.Withdrawn = limit(slices.Compact(slices.Sorted(slices.Values(sum.Withdrawn))))
	return sum
}
