package camodel

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// This file has the limits that CAs may get, and the certificates that are requested from them.

var purposes = map[string]x509.ExtKeyUsage{
	"serverAuth":  x509.ExtKeyUsageServerAuth,
	"clientAuth":  x509.ExtKeyUsageClientAuth,
	"codeSigning": x509.ExtKeyUsageCodeSigning,
}

// leafPurposes has the extended key usages of each profile.
var leafPurposes = map[string][]string{
	"server": {"serverAuth"},
	"client": {"clientAuth"},
	"peer":   {"serverAuth", "clientAuth"},
	"code":   {"codeSigning"},
}

// A restriction is one of the lists with which a CA is limited.
type restriction struct {
	flag   string
	in     func(*lifecycle.IssuerTerms) *[]string
	rarity uint64 // one in so many new CAs has it
	values []string
}

func (r restriction) String() string { return r.flag }

var restrictions = []restriction{
	{"--permit-dns", func(t *lifecycle.IssuerTerms) *[]string { return &t.Names.PermittedDNS }, 3,
		[]string{"example.test", "example.test,other.test", "a.example.test", "a.example.test,b.example.test", "b.example.test,other.test"}},
	{"--exclude-dns", func(t *lifecycle.IssuerTerms) *[]string { return &t.Names.ExcludedDNS }, 6,
		[]string{"db.a.example.test", "b.example.test"}},
	{"--permit-ip", func(t *lifecycle.IssuerTerms) *[]string { return &t.Names.PermittedIPs }, 7,
		[]string{"10.0.0.0/8", "10.1.0.0/16"}},
	{"--exclude-ip", func(t *lifecycle.IssuerTerms) *[]string { return &t.Names.ExcludedIPs }, 9,
		[]string{"10.2.0.0/16"}},
	{"--permit-email", func(t *lifecycle.IssuerTerms) *[]string { return &t.Names.PermittedEmails }, 9,
		[]string{"a.example.test", ".example.test"}},
	{"--extended-usage", func(t *lifecycle.IssuerTerms) *[]string { return &t.ExtendedUsage }, 4,
		[]string{"serverAuth", "clientAuth", "serverAuth,clientAuth", "serverAuth,codeSigning"}},
}

func (r restriction) pickValue(w *world, what string) []string {
	return strings.Split(pick(w, what+r.flag, r.values...), ",")
}

// vary returns the first value in a history whose CAs are all alike, and otherwise any.
func vary[T any](w *world, what string, values ...T) T {
	if !w.varied {
		return values[0]
	}
	return pick(w, what, values...)
}

// drawLimits returns the limits of a new CA.
func (w *world) drawLimits(what string, pathLen int) lifecycle.IssuerTerms {
	terms := lifecycle.IssuerTerms{PathLen: pathLen}
	for _, r := range restrictions {
		if w.varied && w.oneIn(r.rarity, what+r.flag) {
			*r.in(&terms) = r.pickValue(w, what)
		}
	}
	return terms
}

// requestOf returns the request that sets all limits, and the lifetime if there is one.
func requestOf(t lifecycle.IssuerTerms) *wire.IssuerTerms {
	return &wire.IssuerTerms{PathLen: &t.PathLen, Names: &t.Names, ExtendedUsage: new(append([]string{}, t.ExtendedUsage...)), CAValidity: t.CAValidity}
}

func describeLimits(t lifecycle.IssuerTerms) string {
	text := fmt.Sprint("--path-len ", t.PathLen)
	for _, r := range restrictions {
		if list := *r.in(&t); len(list) > 0 {
			text += fmt.Sprintf(" %s %s", r, strings.Join(list, ","))
		}
	}
	return text
}

// templateOf returns an unsigned CA certificate with some limits.
func templateOf(t lifecycle.IssuerTerms) *x509.Certificate {
	return &x509.Certificate{IsCA: true, MaxPathLen: t.PathLen, ExtKeyUsage: usagesOf(t.ExtendedUsage),
		PermittedDNSDomains: t.Names.PermittedDNS, ExcludedDNSDomains: t.Names.ExcludedDNS,
		PermittedIPRanges: rangesOf(t.Names.PermittedIPs), ExcludedIPRanges: rangesOf(t.Names.ExcludedIPs),
		PermittedEmailAddresses: t.Names.PermittedEmails}
}

// termsOf is the inverse of templateOf.
func termsOf(ca *x509.Certificate) lifecycle.IssuerTerms {
	t := lifecycle.IssuerTerms{PathLen: ca.MaxPathLen, Names: lifecycle.NameConstraints{PermittedDNS: ca.PermittedDNSDomains,
		ExcludedDNS: ca.ExcludedDNSDomains, PermittedEmails: ca.PermittedEmailAddresses}}
	for _, r := range ca.PermittedIPRanges {
		t.Names.PermittedIPs = append(t.Names.PermittedIPs, r.String())
	}
	for _, r := range ca.ExcludedIPRanges {
		t.Names.ExcludedIPs = append(t.Names.ExcludedIPs, r.String())
	}
	for name, usage := range purposes {
		if slices.Contains(ca.ExtKeyUsage, usage) {
			t.ExtendedUsage = append(t.ExtendedUsage, name)
		}
	}
	slices.Sort(t.ExtendedUsage)
	return t
}

func usagesOf(names []string) (usages []x509.ExtKeyUsage) {
	for _, name := range names {
		usages = append(usages, purposes[name])
	}
	return usages
}

func rangesOf(prefixes []string) (ranges []*net.IPNet) {
	for _, prefix := range prefixes {
		_, r, err := net.ParseCIDR(prefix)
		check(err)
		ranges = append(ranges, r)
	}
	return ranges
}

// An order is the content of a leaf. Each leaf has a DNS name of its own in the domain.
type order struct {
	profile, domain string
	ips, emails     []string
	cert            *x509.Certificate // unsigned
}

func (o *order) String() string {
	return strings.Join(slices.Concat([]string{o.profile, "*." + o.domain}, o.ips, o.emails), " ")
}

// orders has a certificate on each side of every value in restrictions. All CAs that are alike permit the first.
var orders = allOrders()

func allOrders() (all []*order) {
	for _, profile := range []string{"server", "client", "peer", "code"} {
		for _, domain := range []string{"example.test", "a.example.test", "db.a.example.test", "b.example.test", "other.test", "elsewhere.test"} {
			for _, name := range []string{"", "10.1.0.1", "10.2.0.1", "192.0.2.1", "ann@a.example.test", "ann@b.example.test", "ann@example.test"} {
				o := &order{profile: profile, domain: domain}
				o.cert = &x509.Certificate{DNSNames: []string{"host." + domain}, ExtKeyUsage: usagesOf(leafPurposes[profile])}
				if ip := net.ParseIP(name); ip != nil {
					o.ips = []string{name}
					o.cert.IPAddresses = []net.IP{ip}
				} else if name != "" {
					o.emails = []string{name}
					o.cert.EmailAddresses = o.emails
				}
				all = append(all, o)
			}
		}
	}
	return all
}

// A path is the CA certificates above a leaf, up to and including a root. They may be unsigned.
type path []*x509.Certificate

func (p path) judge(cert *x509.Certificate) verdict {
	return checkLimits(append(path{cert}, p...))
}

func (p path) permits(o *order) bool { return p.judge(o.cert) == accepted }

// below returns the path with a further CA at its lower end.
func (p path) below(t lifecycle.IssuerTerms) path { return append(path{templateOf(t)}, p...) }

// pathLen returns how many CAs may follow, which is negative if not even a leaf may.
func (p path) pathLen() int {
	n := lifecycle.MaxPathLen
	for i, ca := range p {
		if ca.MaxPathLen >= 0 {
			n = min(n, ca.MaxPathLen-i)
		}
	}
	return n
}

// ofAnyLength returns the path with only its limits on names and purposes.
func (p path) ofAnyLength() (next path) {
	for _, ca := range p {
		unlimited := *ca
		unlimited.MaxPathLen = -1
		next = append(next, &unlimited)
	}
	return next
}

// beyond describes something that p permits and none of the others does, or returns "".
func (p path) beyond(others ...path) string {
	permitted := filter(orders, p.permits)
	for _, o := range permitted {
		if !slices.ContainsFunc(others, func(other path) bool { return other.permits(o) }) {
			return o.String()
		}
	}
	asLong := func(other path) bool { return other.pathLen() >= p.pathLen() }
	if len(permitted) > 0 && !slices.ContainsFunc(others, asLong) {
		return fmt.Sprintf("%d further CAs", p.pathLen())
	}
	return ""
}

func (k *caKey) path() path { return k.currentChain().parsed() }
