package lifecycle

import "testing"

// TestProfileContentNarrows checks each field in both directions: relaxing it needs approval, and
// recovery can repeat its restriction.
func TestProfileContentNarrows(t *testing.T) {
	rule := func(r NameRule) ProfileTerms { return ProfileTerms{Names: []NameRule{r}} }
	options := func(o CriticalOptions) ProfileTerms { return ProfileTerms{CriticalOptions: &o} }
	ca := func(n NameConstraints) ProfileTerms { return ProfileTerms{CA: &SubordinateCA{Names: n}} }
	one, two := []string{"a"}, []string{"a", "b"}
	for name, c := range map[string]struct{ wide, narrow ProfileTerms }{
		"subject":              {ProfileTerms{Subject: two}, ProfileTerms{Subject: one}},
		"uris":                 {wide: ProfileTerms{URIs: one}},
		"upns":                 {wide: ProfileTerms{UPNs: one}},
		"policies":             {wide: ProfileTerms{Policies: one}},
		"extensions":           {wide: ProfileTerms{Extensions: []Extension{{OID: "1.2.3"}}}},
		"rule subject":         {rule(NameRule{Subject: two}), rule(NameRule{Subject: one})},
		"rule upns":            {rule(NameRule{UPNs: one}), rule(NameRule{})},
		"rule policies":        {rule(NameRule{Policies: one}), rule(NameRule{})},
		"rule extensions":      {rule(NameRule{Extensions: one}), rule(NameRule{})},
		"last variable":        {rule(NameRule{DNS: []string{"a", "{requester}"}, Variables: true}), rule(NameRule{DNS: one})},
		"force_command":        {narrow: options(CriticalOptions{ForceCommand: "true"})},
		"verify_required":      {narrow: options(CriticalOptions{VerifyRequired: true})},
		"first source_address": {narrow: options(CriticalOptions{SourceAddress: one})},
		"source_address":       {options(CriticalOptions{SourceAddress: two}), options(CriticalOptions{SourceAddress: one})},
		"path_len":             {ProfileTerms{CA: &SubordinateCA{PathLen: 1}}, ca(NameConstraints{})},
		"requesters":           {ProfileTerms{CA: &SubordinateCA{Requesters: two}}, ProfileTerms{CA: &SubordinateCA{Requesters: one}}},
		"first requester":      {ProfileTerms{CA: &SubordinateCA{Requesters: one}}, ca(NameConstraints{})},
		"variable label":       {ca(NameConstraints{PermittedDNS: one}), ca(NameConstraints{PermittedDNS: []string{"{requester}.a"}})},
		"subdomain":            {ca(NameConstraints{PermittedDNS: one}), ca(NameConstraints{PermittedDNS: []string{"x.a"}})},
		"permitted_dns":        {ca(NameConstraints{}), ca(NameConstraints{PermittedDNS: one})},
		"permitted_ips":        {ca(NameConstraints{PermittedIPs: two}), ca(NameConstraints{PermittedIPs: one})},
		"permitted_emails":     {ca(NameConstraints{}), ca(NameConstraints{PermittedEmails: one})},
		"permitted_uris":       {ca(NameConstraints{}), ca(NameConstraints{PermittedURIs: one})},
		"excluded_dns":         {ca(NameConstraints{ExcludedDNS: one}), ca(NameConstraints{ExcludedDNS: two})},
		"excluded_ips":         {ca(NameConstraints{}), ca(NameConstraints{ExcludedIPs: one})},
		"excluded_emails":      {ca(NameConstraints{}), ca(NameConstraints{ExcludedEmails: one})},
		"excluded_uris":        {ca(NameConstraints{}), ca(NameConstraints{ExcludedURIs: one})},
	} {
		if !c.wide.Widens(&c.narrow) || c.narrow.Widens(&c.wide) {
			t.Errorf("%s: Widens is wrong", name)
		}
		if got := c.wide.Intersect(&c.narrow); got.Exceeds(&c.narrow) || c.narrow.Exceeds(&got) {
			t.Errorf("%s: Intersect returned %+v", name, got)
		}
		if c.wide.Format5Field() == "" && c.narrow.Format5Field() == "" {
			t.Errorf("%s is accepted before format 5", name)
		}
	}
	literal, variable := rule(NameRule{Emails: []string{"{requester}@a"}}), rule(NameRule{Emails: []string{"{requester}@a"}, Variables: true})
	for name, c := range map[string]struct{ old, now ProfileTerms }{
		"variables enabled":          {literal, variable},
		"command replaced":           {options(CriticalOptions{ForceCommand: "a"}), options(CriticalOptions{ForceCommand: "b"})},
		"critical extension removed": {old: ProfileTerms{Extensions: []Extension{{OID: "1.2.3", Critical: true}}}},
	} {
		if !c.now.Widens(&c.old) {
			t.Errorf("%s needs no approval", name)
		}
	}
	if got := variable.Intersect(&literal); len(got.Names[0].Emails) > 0 {
		t.Errorf("a variable and a literal have %v in common", got.Names[0].Emails)
	}
}

func TestSubordinateCALists(t *testing.T) {
	ca := &SubordinateCA{Requesters: []string{"pay-mesh"}}
	if !ca.Lists(&Principal{Name: "pay-mesh"}) {
		t.Error("a requester is not listed")
	}
	for _, p := range []*Principal{nil, {}, {Name: "pay"}, {Name: "pay-mesh-2"}, {Name: "pay-mesh", Team: "pay-*"}} {
		if ca.Lists(p) {
			t.Errorf("%+v is listed", p)
		}
	}
}

func TestMaxKeyLifetimeWidens(t *testing.T) {
	for _, tc := range []struct {
		old, now, both Milliseconds
		widens         bool
	}{
		{old: 0, now: Day, both: Day},
		{old: Day, now: Hour, both: Hour},
		{old: Hour, now: Day, both: Hour, widens: true},
		{old: Day, now: 0, both: Day, widens: true},
	} {
		old, now := ProfileTerms{MaxKeyLifetime: tc.old}, ProfileTerms{MaxKeyLifetime: tc.now}
		if got := now.Widens(&old); got != tc.widens {
			t.Errorf("from %s to %s: Widens = %t", tc.old, tc.now, got)
		}
		if got := now.Intersect(&old); got.MaxKeyLifetime != tc.both || got.Disabled() || got.Format6Field() == "" {
			t.Errorf("from %s to %s: Intersect = %+v, want %s", tc.old, tc.now, got, tc.both)
		}
	}
}
