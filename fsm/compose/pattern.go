package compose

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A pattern is compared with the normalized name of a request, so it needs the same spelling. It is
// normalized when a profile is set, and never when it is matched: a stored pattern that matches
// nothing must not begin to match after an upgrade.

// LabelFunc returns the normal spelling of one label of a host pattern. It is a parameter so that the
// SDK does not link the IDNA tables.
type LabelFunc func(label string) string

// NormalRules returns a copy of rules with patterns that are spelled like the names of a request. It
// leaves invalid patterns for the validation to report.
func NormalRules(rules []lifecycle.NameRule, f LabelFunc) []lifecycle.NameRule {
	rules = slices.Clone(rules)
	for i := range rules {
		r := &rules[i]
		r.DNS, r.IPs, r.URIs = normalPatterns(r.DNS, f.dnsPattern), normalPatterns(r.IPs, ipPattern), normalPatterns(r.URIs, uriPattern)
		r.Emails, r.UPNs = normalPatterns(r.Emails, f.mailboxPattern), normalPatterns(r.UPNs, f.mailboxPattern)
	}
	return rules
}

var braces = regexp.MustCompile(`\{[^{}]*\}`)

// hidden stands in for a variable, whose name is case-sensitive and may contain separators.
const hidden = "{}"

func normalPatterns(patterns []string, normal func(string) string) []string {
	patterns = slices.Clone(patterns)
	for i, p := range patterns {
		variables := braces.FindAllString(p, -1)
		patterns[i] = braces.ReplaceAllStringFunc(normal(braces.ReplaceAllString(p, hidden)), func(text string) string {
			if len(variables) > 0 { // IDNA maps full-width braces to these
				text, variables = variables[0], variables[1:]
			}
			return text
		})
	}
	return patterns
}

func (f LabelFunc) hostPattern(p string) string {
	labels := strings.Split(p, ".")
	for i, label := range labels {
		labels[i] = f(label)
	}
	return strings.Join(labels, ".")
}

func (f LabelFunc) dnsPattern(p string) string {
	if strings.Trim(p, ".=") != "" && !strings.HasSuffix(p, "..") {
		p = strings.TrimSuffix(p, ".")
	}
	if name, exact := strings.CutPrefix(p, "="); exact {
		return "=" + f.hostPattern(name)
	}
	return f.hostPattern(p)
}

func (f LabelFunc) mailboxPattern(p string) string {
	if user, host, ok := strings.Cut(p, "@"); ok {
		return user + "@" + f.hostPattern(host)
	}
	return p
}

// uriPattern lowers the scheme and the host.
func uriPattern(p string) string {
	scheme, rest, ok := strings.Cut(p, ":")
	if !ok {
		return p
	}
	end := 0
	if authority, ok := strings.CutPrefix(rest, "//"); ok {
		end = len("//") + strings.IndexAny(authority+"/", "/?#")
	}
	return strings.ToLower(scheme+":"+rest[:end]) + rest[end:]
}

// ipPattern turns an address into a network, and unmaps IPv4 from IPv6.
func ipPattern(p string) string {
	if addr, err := netip.ParseAddr(p); err == nil && addr.Zone() == "" {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen()).String()
	}
	const mappedBits = 96
	if network, err := netip.ParsePrefix(p); err == nil && network.Addr().Is4In6() && network.Bits() >= mappedBits {
		return netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-mappedBits).String()
	}
	return p
}
