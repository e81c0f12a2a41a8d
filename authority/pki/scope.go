package pki

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CAScope is what a CA certificate allows its key to certify.
type CAScope struct {
	PathLen       int // -1 means no limit
	Names         lifecycle.NameConstraints
	ExtendedUsage []string // names or object identifiers; empty means any purpose
}

// ScopeOf returns the scope of a parsed CA certificate.
func ScopeOf(c *x509.Certificate) CAScope {
	s := CAScope{PathLen: c.MaxPathLen, Names: compose.NameConstraints(c)}
	if oids := purposesOf(c); !slices.Contains(oids, oidAnyPurpose) {
		s.ExtendedUsage = purposeNames(oids)
	}
	return s
}

// ScopeOfTerms returns the scope of a CA certificate that follows an issuer's settings.
func ScopeOfTerms(t *lifecycle.IssuerTerms) CAScope {
	s := CAScope{PathLen: t.PathLen, Names: t.Names, ExtendedUsage: purposeNames(t.ExtendedUsage)}
	s.Names.PermittedIPs, s.Names.ExcludedIPs = normalRanges(t.Names.PermittedIPs), normalRanges(t.Names.ExcludedIPs)
	return s
}

// purposeNames replaces the object identifiers of well-known purposes with their names.
func purposeNames(purposes []string) (names []string) {
	for _, p := range purposes {
		names = append(names, cmp.Or(oidNames[p], p))
	}
	return names
}

// normalRanges spells address ranges as compose.NameConstraints does.
func normalRanges(list []string) (out []string) {
	for _, s := range list {
		if _, n, err := net.ParseCIDR(s); err == nil {
			s = n.String()
		}
		out = append(out, s)
	}
	return out
}

// Changes returns a line for each limit that differs in next. It ignores the order of lists.
func (s CAScope) Changes(next CAScope) (lines []string) {
	compare := func(what, empty string, old, now []string) {
		text := func(list []string) string {
			return cmp.Or(strings.Join(slices.Compact(slices.Sorted(slices.Values(list))), ", "), empty)
		}
		if len(without(old, now))+len(without(now, old)) > 0 {
			lines = append(lines, fmt.Sprintf("%s: %s -> %s", what, text(old), text(now)))
		}
	}
	if s.PathLen != next.PathLen {
		lines = append(lines, fmt.Sprintf("path length: %d -> %d", s.PathLen, next.PathLen))
	}
	nextKinds := scopeKinds(next.Names)
	for i, kind := range scopeKinds(s.Names) {
		compare("permitted "+kind.name, "any", kind.permitted, nextKinds[i].permitted)
		compare("excluded "+kind.name, "none", kind.excluded, nextKinds[i].excluded)
	}
	compare("purposes", "any", s.ExtendedUsage, next.ExtendedUsage)
	return lines
}

// Unlimited lists the kinds of names that the scope does not confine, followed by "purposes" if it
// allows any purpose.
func (s CAScope) Unlimited() (kinds []string) {
	for _, kind := range scopeKinds(s.Names) {
		excludesAllIPs := slices.Contains(kind.excluded, "0.0.0.0/0") && slices.Contains(kind.excluded, "::/0")
		if len(kind.permitted) == 0 && !excludesAllIPs {
			kinds = append(kinds, kind.name)
		}
	}
	if len(s.ExtendedUsage) == 0 {
		kinds = append(kinds, "purposes")
	}
	return kinds
}

// PermitsDNS reports whether the name constraints allow a DNS name.
func (s CAScope) PermitsDNS(name string) bool { return permitsDNS(&s.Names, name) }

// Permits reports whether the name constraints allow all DNS names, IP addresses and URIs of names,
// which must be normalized.
func (s CAScope) Permits(names Names) bool {
	for _, name := range names.DNS {
		if !s.PermitsDNS(name) {
			return false
		}
	}
	for _, ip := range names.IPs {
		if !s.permitsIP(ip) {
			return false
		}
	}
	for _, uri := range names.URIs {
		if !s.permitsURI(uri) {
			return false
		}
	}
	return true
}

func (s CAScope) permitsIP(ip string) bool {
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return false
	}
	single := netip.PrefixFrom(addr, addr.BitLen()).String()
	return satisfies(s.Names.PermittedIPs, s.Names.ExcludedIPs, func(constraint string) bool { return coversRange(constraint, single) })
}

func (s CAScope) permitsURI(uri string) bool {
	if len(s.Names.PermittedURIs)+len(s.Names.ExcludedURIs) == 0 {
		return true
	}
	parsed, err := url.Parse(uri)
	if err != nil {
		return false
	}
	host := strings.ToLower(parsed.Hostname())
	return isDomainName(host) &&
		satisfies(s.Names.PermittedURIs, s.Names.ExcludedURIs, func(constraint string) bool { return coversHost(strings.ToLower(constraint), host) })
}

// satisfies reports whether a name meets the constraints for its kind. covers compares the name with one of them.
func satisfies(permitted, excluded []string, covers func(constraint string) bool) bool {
	return (len(permitted) == 0 || slices.ContainsFunc(permitted, covers)) && !slices.ContainsFunc(excluded, covers)
}

func scopeKinds(n lifecycle.NameConstraints) []constraintKind {
	return []constraintKind{
		{name: "DNS names", permitted: n.PermittedDNS, excluded: n.ExcludedDNS},
		{name: "IP addresses", permitted: n.PermittedIPs, excluded: n.ExcludedIPs},
		{name: "email addresses", permitted: n.PermittedEmails, excluded: n.ExcludedEmails},
		{name: "URIs", permitted: n.PermittedURIs, excluded: n.ExcludedURIs},
	}
}
