package lifecycle

import (
	"slices"
	"strings"
)

// noKeyType is the only key type of a disabled profile. Removing the rules is not enough, because
// the ssh-login profile gives requesters their own login without a rule.
const noKeyType = "none"

// Disabled reports whether Intersect made the profile refuse every request.
func (p *ProfileTerms) Disabled() bool { return slices.Equal(p.Keys, []string{noKeyType}) }

// Disable returns a copy of the profile that refuses every request.
func (p *ProfileTerms) Disable() ProfileTerms {
	out := *p
	out.Keys, out.Names = []string{noKeyType}, nil
	return out
}

// Exceeds is like Widens, but also compares SSH logins, and counts fixed content that p lacks.
func (p *ProfileTerms) Exceeds(limit *ProfileTerms) bool {
	return p.Widens(limit) || p.lacksContent(limit) ||
		!slices.EqualFunc(p.Names, limit.Names, func(r, l NameRule) bool { return within(r.Logins, l.Logins) })
}

// lacksContent reports whether limit adds something to every certificate that p does not.
func (p *ProfileTerms) lacksContent(limit *ProfileTerms) bool {
	return !within(limit.Subject, p.Subject) || !within(limit.Policies, p.Policies) || !within(limit.URIs, p.URIs) ||
		!within(limit.UPNs, p.UPNs) || !within(limit.Extensions, p.Extensions)
}

// Intersect narrows a profile so that it issues nothing that limit refuses. If the settings that
// apply to all requesters have no intersection, the result is Disabled.
func (p *ProfileTerms) Intersect(limit *ProfileTerms) ProfileTerms {
	out, bound := *p, *limit
	out.Usage, out.Keys = intersectNonEmpty(p.Usage, limit.Usage), intersectNonEmpty(p.Keys, limit.Keys)
	out.ExtendedUsage = intersectNonEmpty(p.ExtendedUsage, limit.ExtendedUsage)
	out.MaxValidity, out.DefaultValidity = min(p.MaxValidity, limit.MaxValidity), min(p.DefaultValidity, limit.DefaultValidity)
	out.Backdate, out.NamesOptional = min(p.Backdate, limit.Backdate), p.NamesOptional && limit.NamesOptional
	if limit.Stored() {
		out.Store = nil
	}
	if p.allowsOlderKeys(limit) {
		out.MaxKeyLifetime = limit.MaxKeyLifetime
	}
	out.intersectContent(limit)
	out.Names, bound.Names = nil, nil // Exceeds compares rules by position
	if out.Exceeds(&bound) {
		return p.Disable()
	}
	out.Names = intersectRules(p.Names, limit.Names)
	return out
}

// intersectRules pairs each rule with each rule of limit, in order. The first pair that matches a
// requester then consists of that requester's rule in each list. If no pattern describes the
// requesters of a pair, the result ends there, so that they cannot match a later rule.
func intersectRules(rules, limit []NameRule) (out []NameRule) {
	decided := func(requester string) bool {
		return slices.ContainsFunc(out, func(r NameRule) bool { return coversRequester(r.Requester, requester) })
	}
	for _, r := range rules {
		for _, l := range limit {
			if disjointRequesters(r.Requester, l.Requester) || decided(r.Requester) || decided(l.Requester) {
				continue
			}
			both := r.intersect(&l)
			if coversRequester(r.Requester, l.Requester) {
				both.Requester = l.Requester
			}
			if !coversRequester(l.Requester, both.Requester) || len(out) == maxNameRules {
				return out
			}
			out = append(out, both)
		}
	}
	return out
}

func isRoleRequester(requester string) bool { return strings.HasPrefix(requester, "role:") }

// coversRequester reports whether wide matches every principal that narrow matches.
func coversRequester(wide, narrow string) bool {
	return wide == narrow || wide == "*" || !isRoleRequester(wide) && !isRoleRequester(narrow) && match(wide, narrow)
}

// disjointRequesters reports whether no principal matches both a and b. In doubt it returns false.
func disjointRequesters(a, b string) bool {
	prefixA, _, wildA := strings.Cut(a, "*")
	prefixB, _, wildB := strings.Cut(b, "*")
	switch {
	case isRoleRequester(a) || isRoleRequester(b):
		return false
	case !wildA:
		return !match(b, a)
	case !wildB:
		return !match(a, b)
	}
	return !strings.HasPrefix(prefixA, prefixB) && !strings.HasPrefix(prefixB, prefixA)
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
