package lifecycle

import (
	"cmp"
	"slices"
)

// The Intersect functions narrow a setting towards a limit. The result never allows anything that
// the original refuses. It may still exceed the limit where the types cannot express the
// intersection, so callers compare the result with the limit.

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

// Intersect narrows a profile. Only the first matching name rule applies, so rules are narrowed
// only as far as both profiles list the same requesters.
func (p *ProfileTerms) Intersect(limit *ProfileTerms) ProfileTerms {
	out := *p
	out.Usage, out.Keys = intersectNonEmpty(p.Usage, limit.Usage), intersectNonEmpty(p.Keys, limit.Keys)
	out.ExtendedUsage = intersectNonEmpty(p.ExtendedUsage, limit.ExtendedUsage)
	out.MaxValidity, out.DefaultValidity = min(p.MaxValidity, limit.MaxValidity), min(p.DefaultValidity, limit.DefaultValidity)
	out.Backdate, out.NamesOptional = min(p.Backdate, limit.Backdate), p.NamesOptional && limit.NamesOptional
	if limit.Stored() {
		out.Store = nil
	}
	out.Names = slices.Clone(p.Names)
	for i, r := range p.Names {
		if i >= len(limit.Names) || limit.Names[i].Requester != r.Requester {
			break
		}
		out.Names[i] = r.intersect(&limit.Names[i])
	}
	out.intersectContent(limit)
	return out
}

func (r *NameRule) intersect(l *NameRule) NameRule {
	both := func(list, limit []string) []string {
		if r.Variables != l.Variables { // the same braces mean different things
			list = slices.DeleteFunc(slices.Clone(list), hasBrace)
		}
		return Intersect(list, limit)
	}
	return NameRule{Requester: r.Requester, DNS: both(r.DNS, l.DNS), IPs: both(r.IPs, l.IPs), URIs: both(r.URIs, l.URIs),
		Emails: both(r.Emails, l.Emails), Logins: both(r.Logins, l.Logins), Subject: both(r.Subject, l.Subject), UPNs: both(r.UPNs, l.UPNs),
		Policies: both(r.Policies, l.Policies), Extensions: both(r.Extensions, l.Extensions), Variables: r.Variables && l.Variables}
}

// Exceeds is like Widens, but also compares SSH logins.
func (p *ProfileTerms) Exceeds(limit *ProfileTerms) bool {
	return p.Widens(limit) || !slices.EqualFunc(p.Names, limit.Names, func(r, l NameRule) bool { return within(r.Logins, l.Logins) })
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
