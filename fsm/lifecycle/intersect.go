package lifecycle

import "cmp"

// The Intersect functions narrow a setting towards a limit. The result never allows anything that
// the original refuses. It may still exceed the limit where the types cannot express the
// intersection, so callers compare the result with the limit. A profile is disabled instead.

// Intersect returns the elements of list that are also in limit.
func Intersect[T comparable](list, limit []T) []T {
	return IntersectFunc(list, limit, func(a, b T) bool { return a == b })
}

// IntersectFunc returns the elements of either list that an element of the other list covers.
func IntersectFunc[T any](list, limit []T, covers func(wide, narrow T) bool) (both []T) {
	covered := func(e T, by []T) bool { return !lost([]T{e}, by, covers) }
	for _, e := range list {
		if covered(e, limit) {
			both = append(both, e)
		}
	}
	for _, e := range limit {
		if covered(e, list) && !covered(e, both) {
			both = append(both, e)
		}
	}
	return both
}

// intersectNonEmpty returns list if the intersection is empty, for settings where an empty list
// is invalid or allows everything.
func intersectNonEmpty(list, limit []string) []string {
	if both := Intersect(list, limit); len(both) > 0 {
		return both
	}
	return list
}

// Intersect narrows the settings that decide who may sign what.
func (p Policy) Intersect(limit Policy) Policy {
	p.Inputs, p.Types = intersectNonEmpty(p.Inputs, limit.Inputs), intersectNonEmpty(p.Types, limit.Types)
	if len(p.Audiences) == 0 {
		p.Audiences = limit.Audiences
	}
	p.Audiences = intersectNonEmpty(p.Audiences, limit.Audiences)
	if len(p.AllowedCallers) == 0 {
		p.AllowedCallers = limit.AllowedCallers
	} else if both := IntersectFunc(p.AllowedCallers, limit.AllowedCallers, match); len(both) > 0 {
		p.AllowedCallers = both
	}
	if len(p.Hashes) == 0 {
		p.Hashes = limit.Hashes
	} else if both := Intersect(p.Hashes, limit.Hashes); len(both) > 0 {
		p.Hashes = both
	}
	if limit.LongestTTL() < p.LongestTTL() {
		p.MaxTTL = limit.MaxTTL
	}
	if limit.AfterRecovery == "" {
		p.AfterRecovery = ""
	}
	p.Issuer, p.Strict = cmp.Or(p.Issuer, limit.Issuer), p.Strict || limit.Strict
	return p
}

// Intersect narrows an issuer's ACME settings.
func (t *IssuerTerms) Intersect(limit *IssuerTerms) IssuerTerms {
	out := *t
	out.ACME, out.StrictIssuance = Intersect(t.ACME, limit.ACME), t.StrictIssuance || limit.StrictIssuance
	if len(out.ACME) == 0 {
		out.ACMETerms = ""
	}
	if len(out.ACME) == 0 || limit.Narrows(t) {
		out.ACMEChallenges = nil
	}
	return out
}
