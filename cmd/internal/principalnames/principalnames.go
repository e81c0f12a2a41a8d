// Package principalnames converts between the certificate names of a principal, as in
// `principal add --dns`, and the ordinary profile that stores them.
//
// Nodes know nothing of this convention. A profile counts as a principal's only if it has the
// reserved name and exactly the terms that Terms returns, so that commands never overwrite a profile
// that someone wrote or edited. Those terms are therefore stored data, and must not change.
package principalnames

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	prefix = "principal-"
	// hashSeparator precedes the hash in a profile's name. A principal whose own name contains it
	// gets a hash too, so that it cannot take another principal's profile.
	hashSeparator = "--"
	// exactMatch marks a DNS pattern in which '*' is not a wildcard.
	exactMatch = "="
)

// ProfileName returns the name of a principal's profile. If the principal's name is too long for
// that, or has characters that profile names lack, the result ends in a hash of it.
func ProfileName(principal string) string {
	name := prefix + principal
	if lifecycle.CheckName("profile", name) == nil && !strings.Contains(principal, hashSeparator) {
		return name
	}
	sum := sha256.Sum256([]byte(principal))
	suffix := fmt.Sprintf("%s%x", hashSeparator, sum[:8])
	name = strings.NewReplacer(".", "-", "_", "-").Replace(name)
	return name[:min(len(name), lifecycle.MaxNameBytes-len(suffix))] + suffix
}

// Normalize returns the names as a certificate would contain them. It refuses patterns, variables
// and networks, which would permit more than one name.
func Normalize(names pki.Names) (pki.Names, error) {
	const useProfile = "for patterns, write a profile: chancery profile set --help"
	var all pki.Names
	add := func(flag, value string, one pki.Names) error {
		normal, err := one.Normalize()
		pattern := value
		if len(one.DNS) > 0 {
			pattern = strings.TrimPrefix(value, "*.") // the name of a wildcard certificate
		}
		_, errNetwork := netip.ParsePrefix(value)
		switch {
		case strings.ContainsAny(pattern, "*{}"), errNetwork == nil:
			return fmt.Errorf("--%s %.80q must be a single name or address; %s", flag, value, useProfile)
		case err != nil:
			return fmt.Errorf("--%s %s", flag, strings.TrimPrefix(err.Error(), pki.ErrName.Error()+": "))
		}
		all = Union(all, normal)
		return nil
	}
	// Each name is checked alone, because a principal may have more names than one certificate.
	for _, name := range names.DNS {
		if err := add("dns", name, pki.Names{DNS: []string{strings.TrimSuffix(name, ".")}}); err != nil {
			return pki.Names{}, err
		}
	}
	for _, ip := range names.IPs {
		if err := add("ip", ip, pki.Names{IPs: []string{ip}}); err != nil {
			return pki.Names{}, err
		}
	}
	for _, uri := range names.URIs {
		if err := add("uri", uri, pki.Names{URIs: []string{uri}}); err != nil {
			return pki.Names{}, err
		}
	}
	return all, nil
}

// Purposes returns the extended key usages of the certificates that a principal's profile issues.
func Purposes() []string { return []string{"serverAuth", "clientAuth"} }

// Terms returns the profile that lets only principal request the names, which must be normalized.
func Terms(principal string, names pki.Names) lifecycle.ProfileTerms {
	rule := lifecycle.NameRule{Requester: principal, IPs: names.IPs, URIs: names.URIs}
	for _, name := range names.DNS {
		if strings.HasPrefix(name, "*") {
			name = exactMatch + name
		}
		rule.DNS = append(rule.DNS, name)
	}
	return lifecycle.ProfileTerms{
		Usage:           []string{"digitalSignature", "keyEncipherment"},
		ExtendedUsage:   Purposes(),
		Keys:            []string{"P-256", "P-384", "Ed25519", "RSA-3072", "RSA-4096", "RSA-2048"},
		DefaultValidity: 30 * lifecycle.Day,
		MaxValidity:     90 * lifecycle.Day,
		Backdate:        5 * lifecycle.Minute,
		CommonName:      "first",
		Names:           pki.NormalRules([]lifecycle.NameRule{rule}),
	}
}

// Parse is the inverse of ProfileName and Terms. ok is false for every other profile.
func Parse(p *wire.Profile) (principal string, names pki.Names, ok bool) {
	if len(p.Terms.Names) != 1 {
		return "", pki.Names{}, false
	}
	rule := p.Terms.Names[0]
	if lifecycle.CheckPrincipalName(rule.Requester) != nil || p.Name != ProfileName(rule.Requester) {
		return "", pki.Names{}, false
	}
	names.URIs = rule.URIs
	for _, name := range rule.DNS {
		names.DNS = append(names.DNS, strings.TrimPrefix(name, exactMatch))
	}
	for _, network := range rule.IPs {
		ip, _, _ := strings.Cut(network, "/")
		names.IPs = append(names.IPs, ip)
	}
	names, err := Normalize(names)
	if err != nil {
		return "", pki.Names{}, false
	}
	terms := Terms(rule.Requester, names)
	if command.ProfileHash(p.Name, &terms) != command.ProfileHash(p.Name, &p.Terms) {
		return "", pki.Names{}, false
	}
	return rule.Requester, names, true
}

// All returns the DNS names, IP addresses and URIs in one list.
func All(names pki.Names) []string { return slices.Concat(names.DNS, names.IPs, names.URIs) }

// Union returns the names of a, followed by the other names of b.
func Union(a, b pki.Names) pki.Names { return a.Plus(Difference(b, a)) }

// Difference returns the names of a that are not in b.
func Difference(a, b pki.Names) pki.Names {
	without := func(list, removed []string) []string {
		return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(removed, name) })
	}
	return pki.Names{DNS: without(a.DNS, b.DNS), IPs: without(a.IPs, b.IPs), URIs: without(a.URIs, b.URIs)}
}
