package verifier

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// maxAcceptedPerKey keeps the row small if a service accepts every revoked certificate. The samples of
// a revoked key are counted apart from its revoked certificates, because neither implies the other.
const maxAcceptedPerKey = 16

// Causes are the revocations for which a service should reject one sample, nearest first. There is at
// least one.
type Causes []lifecycle.ProbedSample

// isAmbiguous reports whether a certificate and its CA are both revoked. Its rejection then shows neither.
func (c Causes) isAmbiguous() bool { return !isOfKey(c[0]) && len(c) > 1 }

// A Round is what one run of a probe has observed.
type Round struct {
	Inconclusive string
	HasControl   bool // the service accepted a control

	Accepted []Causes
	Rejected []Causes // only a revocation explains these
	Refused  []Causes // the service may have another reason, such as the certificate's names

	// WithoutSession has the serial numbers of the rejected certificates whose holders may still resume a
	// session. Their rejection ends acceptances, but is not recorded.
	WithoutSession []string

	RefusedKeys                          []string
	WithdrawnAccepted, WithdrawnRejected []string

	// mayCacheStatuses selects coversDespiteCache instead of Covers. Only EndpointMerge sets it.
	mayCacheStatuses bool
	urlsOf           URLReader // must be set with mayCacheStatuses
}

// covers reports whether the rejection of a sample stands for the revocation of another.
func (r *Round) covers(rejected, other lifecycle.ProbedSample) bool {
	if r.mayCacheStatuses {
		return coversDespiteCache(rejected, other) && (isOfKey(rejected) || r.urlsOf.haveSameURLs(rejected, other))
	}
	return Covers(rejected, other)
}

func (r *Round) isConclusive() bool { return r.Inconclusive == "" && r.HasControl }

// proves reports whether the rejection of a sample shows that the service enforces its nearest cause. Older
// agents also report a rejection that an acceptance of the same round contradicts.
func (r *Round) proves(rejected Causes) bool {
	contradicted := slices.ContainsFunc(r.Accepted, func(accepted Causes) bool {
		return slices.ContainsFunc(accepted, func(s lifecycle.ProbedSample) bool { return Covers(rejected[0], s) })
	})
	return !rejected.isAmbiguous() && !contradicted
}

// clears reports whether the service has stopped accepting a sample.
func (r *Round) clears(accepted lifecycle.ProbedSample) bool {
	refuses := func(c Causes) bool {
		if c.isAmbiguous() {
			c = c[:1]
		}
		return containsSample(c, accepted)
	}
	enforces := func(c Causes) bool { return refuses(c) || (r.proves(c) && r.anyCovers(c, accepted)) }
	return r.isConclusive() && (slices.ContainsFunc(r.Refused, refuses) || slices.ContainsFunc(r.Rejected, enforces))
}

func containsSample(list []lifecycle.ProbedSample, s lifecycle.ProbedSample) bool {
	return slices.ContainsFunc(list, func(other lifecycle.ProbedSample) bool {
		return other.KID == s.KID && other.Index == s.Index && other.Serial == s.Serial
	})
}

func (r *Round) anyCovers(list []lifecycle.ProbedSample, s lifecycle.ProbedSample) bool {
	return slices.ContainsFunc(list, func(other lifecycle.ProbedSample) bool { return r.covers(other, s) })
}

func hasExpired(s lifecycle.ProbedSample, now lifecycle.Instant) bool {
	return s.NotAfter != 0 && now > s.NotAfter
}

// Merge returns the record of a machine after a round, or nil if there is nothing to record. round is nil
// if the agent has no probe, which leaves only the accepted samples. previous has only revocations that stand.
func Merge(previous lifecycle.ProbeResult, round *Round, now lifecycle.Instant) *lifecycle.ProbeResult {
	if round == nil {
		accepted := new(Round).acceptances(previous.Accepted, now)
		if len(accepted) == 0 {
			return nil
		}
		return &lifecycle.ProbeResult{Accepted: accepted}
	}
	result := &lifecycle.ProbeResult{
		Inconclusive: round.Inconclusive,
		Accepted:     round.acceptances(previous.Accepted, now),
		Withdrawn:    round.keptKeys(previous.Withdrawn),
	}
	if len(result.Accepted) > 0 {
		previous.Rejected = nil // the service has changed
		if !round.HasControl && len(round.Accepted) == 0 {
			result.Inconclusive = cmp.Or(result.Inconclusive, "there is no control: issue a client certificate, and add its key to --probe-keys if you use that")
		}
	}
	result.Rejected = round.rejections(previous.Rejected)
	result.HasRejected = previous.HasRejected || len(result.Rejected) > 0
	if round.isConclusive() {
		result.RefusedKeys = round.RefusedKeys
		result.HasRejected = result.HasRejected || len(round.WithdrawnRejected) > 0
	}
	if round.HasControl || result.Failed() || result.HasRejected || len(result.Withdrawn) > 0 {
		return result
	}
	return nil
}

// acceptances returns the samples that the service is not known to have stopped accepting. At the limit,
// it prefers early revocations, whose absence implies that of later ones.
func (r *Round) acceptances(previous []lifecycle.ProbedSample, now lifecycle.Instant) (kept []lifecycle.ProbedSample) {
	open := slices.DeleteFunc(slices.Clone(previous), func(s lifecycle.ProbedSample) bool { return hasExpired(s, now) || r.clears(s) })
	open = append(open, slices.Concat(r.Accepted...)...)
	slices.SortStableFunc(open, func(a, b lifecycle.ProbedSample) int { return cmp.Compare(a.Index, b.Index) })
	type group struct {
		kid   string
		ofKey bool
	}
	counts := map[group]int{}
	for _, s := range open {
		if g := (group{s.KID, isOfKey(s)}); !containsSample(kept, s) && counts[g] < maxAcceptedPerKey {
			kept = append(kept, s)
			counts[g]++
		}
	}
	return limit(kept)
}

// rejections returns those of the round, and then the earlier ones that add something. A revoked CA has no
// sample once its certificates have expired.
func (r *Round) rejections(previous []lifecycle.ProbedSample) (kept []lifecycle.ProbedSample) {
	for _, causes := range r.Rejected {
		if r.isConclusive() && r.proves(causes) && !slices.Contains(r.WithoutSession, causes[0].Serial) {
			nearest := causes[0]
			nearest.NotAfter = 0
			kept = append(kept, nearest)
		}
	}
	for _, s := range previous {
		if !r.anyCovers(kept, s) {
			kept = append(kept, s)
		}
	}
	return limit(kept)
}

// keptKeys returns the withdrawn kids that the service has accepted, and not rejected since.
func (r *Round) keptKeys(previous []string) []string {
	kept := slices.DeleteFunc(slices.Clone(previous), func(kid string) bool {
		return r.isConclusive() && slices.Contains(r.WithdrawnRejected, kid)
	})
	return limit(slices.Compact(slices.Sorted(slices.Values(append(kept, r.WithdrawnAccepted...)))))
}

func limit[T any](list []T) []T { return list[:min(len(list), lifecycle.MaxReportItems)] }
