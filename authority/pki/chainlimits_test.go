package pki

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

type nameRules = lifecycle.NameConstraints

// limitsFor returns the limits of a chain whose CAs have these settings, and enough path length.
func limitsFor(cas ...lifecycle.IssuerTerms) (chain ChainLimits) {
	for i, terms := range cas {
		terms.CommonName, terms.PathLen = fmt.Sprint("ca", i), terms.PathLen+i
		chain = append(chain, LimitsOfTerms(&terms))
	}
	return chain
}

func limitedTo(domains ...string) lifecycle.IssuerTerms {
	return lifecycle.IssuerTerms{Names: nameRules{PermittedDNS: domains}}
}

func usedFor(purposes ...string) lifecycle.IssuerTerms {
	return lifecycle.IssuerTerms{ExtendedUsage: purposes}
}

func TestChainLimitsWiderThan(t *testing.T) {
	open := lifecycle.IssuerTerms{}
	excluding := lifecycle.IssuerTerms{Names: nameRules{ExcludedDNS: []string{"hr.a.test"}}}
	for _, tc := range []struct {
		before, after ChainLimits
		want          string
	}{
		{limitsFor(open, limitedTo("a.test")), limitsFor(limitedTo("a.test"), open), ""},
		{limitsFor(open, limitedTo("a.test")), limitsFor(limitedTo("test"), limitedTo("eu.a.test")), ""},
		{limitsFor(open, limitedTo("a.test")), limitsFor(open, open), "any DNS names, not only a.test"},
		{limitsFor(limitedTo(".a.test")), limitsFor(limitedTo("a.test")), "the DNS names a.test, not only .a.test"},
		{limitsFor(limitedTo("a.test"), limitedTo("b.test")), limitsFor(limitedTo("a.test")), "the DNS names a.test, not only none"},
		{limitsFor(excluding), limitsFor(limitedTo("a.test")), "the excluded DNS names hr.a.test"},
		{limitsFor(excluding), limitsFor(limitedTo("x.hr.a.test")), "the excluded DNS names hr.a.test"},
		{limitsFor(excluding), limitsFor(limitedTo("b.test")), ""},
		{limitsFor(open, usedFor("serverAuth")), limitsFor(usedFor("1.3.6.1.5.5.7.3.1")), ""},
		{limitsFor(open, usedFor("serverAuth")), limitsFor(open), "any purpose, not only serverAuth"},
		{limitsFor(usedFor("serverAuth")), limitsFor(usedFor("clientAuth")), "the purposes clientAuth, not only serverAuth"},
		{limitsFor(open), limitsFor(lifecycle.IssuerTerms{PathLen: 1}), "path length 1, not only 0"},
		{limitsFor(open), limitsFor(lifecycle.IssuerTerms{PathLen: 1}, open), ""},
	} {
		var got []string
		for _, w := range tc.after.WiderThan(tc.before) {
			got = append(got, w.What)
		}
		if got := strings.Join(got, "; "); got != tc.want {
			t.Errorf("from %v to %v: got %q, want %q", tc.before, tc.after, got, tc.want)
		}
	}
}

func TestChainLimitsCheckRecord(t *testing.T) {
	both := &Profile{Terms: lifecycle.ProfileTerms{ExtendedUsage: []string{"serverAuth", "clientAuth"}}}
	others := limitsFor(lifecycle.IssuerTerms{Names: nameRules{PermittedIPs: []string{"10.0.0.0/8"}, PermittedEmails: []string{"a.test"}, PermittedURIs: []string{"a.test"}}})
	type record = lifecycle.Certificate
	for name, tc := range map[string]struct {
		chain   ChainLimits
		cert    record
		profile *Profile
		want    string
	}{
		"permitted":            {limitsFor(limitedTo("a.test")), record{DNS: []string{"*.a.test"}, Subject: "b.test"}, both, "accepted"},
		"other name":           {limitsFor(limitedTo("a.test")), record{DNS: []string{"x.a.test", "b.test"}}, both, "rejected"},
		"host as common name":  {limitsFor(limitedTo("a.test")), record{Subject: "b.test"}, both, "rejected"},
		"plain common name":    {limitsFor(limitedTo("a.test")), record{Subject: "admin"}, both, "accepted"},
		"address":              {others, record{IPs: []string{"192.0.2.1"}}, both, "rejected"},
		"URI":                  {others, record{URIs: []string{"spiffe://b.test/x"}}, both, "rejected"},
		"email in the subject": {others, record{DN: `emailAddress=ann@b.test,O=A\, Inc.`}, both, "rejected"},
		"escaped comma":        {others, record{DN: `O=A\,emailAddress=ann@b.test`}, both, "accepted"},
		"one of its purposes":  {limitsFor(usedFor("serverAuth")), record{}, both, "partial"},
		"a purpose for each":   {limitsFor(usedFor("serverAuth"), usedFor("clientAuth")), record{}, both, "rejected"},
		"other purposes":       {limitsFor(usedFor("codeSigning")), record{}, both, "rejected"},
		"unknown purposes":     {limitsFor(usedFor("serverAuth")), record{}, nil, "uncertain"},
		"subordinate CA":       {limitsFor(usedFor()), record{CA: true}, nil, "rejected"},
	} {
		got := "rejected"
		switch v := tc.chain.Check(ClaimsOfRecord(&tc.cert, tc.profile)); {
		case v == nil:
			got = "accepted"
		case v.Partial:
			got = "partial"
		case v.Uncertain:
			got = "uncertain"
		}
		if got != tc.want {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

func TestChainLimitsCheckCA(t *testing.T) {
	parent := limitsFor(lifecycle.IssuerTerms{PathLen: 1}, lifecycle.IssuerTerms{PathLen: 1, ExtendedUsage: []string{"serverAuth"}})
	for _, tc := range []struct {
		terms lifecycle.IssuerTerms
		want  LimitKind
	}{{usedFor(), ""}, {usedFor("serverAuth"), ""}, {usedFor("serverAuth", "clientAuth"), LimitPurposes}, {lifecycle.IssuerTerms{PathLen: 1}, LimitPathLen}} {
		var got LimitKind
		if v := parent.CheckCA(&tc.terms); v != nil {
			got = v.Kind
		}
		if got != tc.want {
			t.Errorf("%+v: got %q, want %q", tc.terms, got, tc.want)
		}
	}
}

func TestRepeatConstraints(t *testing.T) {
	var many []string
	for i := range 200 {
		many = append(many, fmt.Sprint("host", i, ".test"))
	}
	mapped := &net.IPNet{IP: net.ParseIP("::ffff:0:0"), Mask: net.CIDRMask(96, 128)}
	for name, tc := range map[string]struct {
		parent    x509.Certificate
		own, want []string
		critical  bool
	}{
		"not critical":   {x509.Certificate{PermittedDNSDomains: []string{"a.test"}}, nil, []string{"a.test"}, false},
		"disjoint":       {x509.Certificate{PermittedDNSDomains: []string{"a.test"}}, []string{"b.test"}, []string{"b.test"}, true},
		"too many":       {x509.Certificate{PermittedDNSDomains: many}, nil, nil, false},
		"mapped address": {x509.Certificate{PermittedDNSDomains: []string{"a.test"}, ExcludedIPRanges: []*net.IPNet{mapped}}, nil, nil, false},
	} {
		chain := []*x509.Certificate{&tc.parent}
		limits, err := chainLimits(chain)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{PermittedDNSDomains: tc.own}
		if err := (&CA{chain: chain, limits: limits, constrained: true}).repeatConstraints(template); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(template.PermittedDNSDomains, tc.want) || template.PermittedDNSDomainsCritical != tc.critical {
			t.Errorf("%s: got %q, critical %t", name, template.PermittedDNSDomains, template.PermittedDNSDomainsCritical)
		}
	}
}
