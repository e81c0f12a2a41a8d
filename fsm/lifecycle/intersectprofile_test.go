package lifecycle

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestIntersectRulesNeverGrants(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	requesters := append(words("ab*", 2), "a*b", "role:admin", "role:operator")
	generate := func() (rules []NameRule) {
		for range random.IntN(5) {
			names := slices.DeleteFunc([]string{"x", "y", "z"}, func(string) bool { return random.IntN(2) == 0 })
			rules = append(rules, NameRule{Requester: requesters[random.IntN(len(requesters))], DNS: names})
		}
		return rules
	}
	find := func(rules []NameRule, name string, roles []string) *NameRule {
		for _, r := range rules {
			if slices.Contains(roles, r.Requester) || match(r.Requester, name) {
				return &r
			}
		}
		return nil
	}
	for range 2000 {
		old, limit := generate(), generate()
		both, same := intersectRules(old, limit), intersectRules(old, slices.Concat(old, limit))
		for _, name := range words("ab", 3) {
			for _, roles := range [][]string{nil, {"role:admin"}, {"role:operator"}, {"role:admin", "role:operator"}} {
				got, a, b := find(both, name, roles), find(old, name, roles), find(limit, name, roles)
				if got != nil && (a == nil || b == nil || !within(got.DNS, a.DNS) || !within(got.DNS, b.DNS)) {
					t.Fatalf("%v and %v give %s %v the rule %v", old, limit, name, roles, got)
				}
				if kept := find(same, name, roles); a != nil && (kept == nil || !within(a.DNS, kept.DNS)) {
					t.Fatalf("appending %v to %v leaves %s %v the rule %v", limit, old, name, roles, kept)
				}
			}
		}
	}
}

func TestIntersectDisablesConflictingProfiles(t *testing.T) {
	a, b := []string{"a"}, []string{"b"}
	for name, c := range map[string]struct{ old, limit ProfileTerms }{
		"subject":        {ProfileTerms{Subject: a}, ProfileTerms{Subject: b}},
		"subject added":  {limit: ProfileTerms{Subject: b}},
		"policies":       {ProfileTerms{Policies: a}, ProfileTerms{Policies: b}},
		"uris":           {ProfileTerms{URIs: a}, ProfileTerms{URIs: b}},
		"upns":           {ProfileTerms{UPNs: a}, ProfileTerms{UPNs: b}},
		"extension":      {ProfileTerms{Extensions: []Extension{{Text: "a"}}}, ProfileTerms{Extensions: []Extension{{Text: "b"}}}},
		"force_command":  {ProfileTerms{CriticalOptions: &CriticalOptions{ForceCommand: "a"}}, ProfileTerms{CriticalOptions: &CriticalOptions{ForceCommand: "b"}}},
		"source_address": {ProfileTerms{CriticalOptions: &CriticalOptions{SourceAddress: a}}, ProfileTerms{CriticalOptions: &CriticalOptions{SourceAddress: b}}},
		"extended_usage": {ProfileTerms{ExtendedUsage: a}, ProfileTerms{ExtendedUsage: b}},
		"keys":           {ProfileTerms{Keys: a}, ProfileTerms{Keys: b}},
		"common_name":    {ProfileTerms{CommonName: "request"}, ProfileTerms{CommonName: "none"}},
		"ca":             {old: ProfileTerms{CA: &SubordinateCA{}}},
	} {
		c.old.Names, c.limit.Names = []NameRule{{Requester: "*"}}, []NameRule{{Requester: "*"}}
		if got := c.old.Intersect(&c.limit); !c.old.Exceeds(&c.limit) || !got.Disabled() || len(got.Names) > 0 {
			t.Errorf("%s: Exceeds = %t, Intersect = %+v", name, c.old.Exceeds(&c.limit), got)
		}
	}
}
