package pki

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
)

// Where a certificate has no DNS name, verifiers take its common name for one if it looks
// like that, and hold it against the name constraints above: OpenSSL with two labels or
// more, Java with one too. crypto/x509 does not, so lint would not notice.

// looksLikeHost reports whether a verifier may take a common name for a host name.
func looksLikeHost(name string) bool {
	labels := strings.Split(strings.TrimPrefix(name, "*."), ".")
	for _, l := range labels {
		if l == "" || strings.Trim(l, "-") != l || len(labels) == 1 && strings.Contains(l, "_") || strings.Trim(l, alphanumeric+upperCase+"-_") != "" {
			return false
		}
	}
	return true
}

// permitsDNS reports whether no certificate of the chain forbids a DNS name.
func (ca *CA) permitsDNS(name string) bool {
	return !slices.ContainsFunc(ca.limits, func(l Limits) bool { return l.checkDNS("DNS name", name) != nil })
}

// permitsIP does so for an address.
func (ca *CA) permitsIP(ip net.IP) bool {
	has := func(r *net.IPNet) bool { return r.Contains(ip) }
	return !slices.ContainsFunc(ca.chain, func(c *x509.Certificate) bool {
		return len(c.PermittedIPRanges) > 0 && !slices.ContainsFunc(c.PermittedIPRanges, has) || slices.ContainsFunc(c.ExcludedIPRanges, has)
	})
}

// forbidsCommonName reports whether a verifier may take a common name for a DNS name that the chain forbids.
func (ca *CA) forbidsCommonName(name string, dnsNames []string) bool {
	return len(dnsNames) == 0 && looksLikeHost(name) && !ca.permitsDNS(name)
}

// acceptSubject sees to it that no verifier refuses a certificate for its common name. A
// plain name such as admin gets a DNS name beside it that is permitted, if the requester may
// have that: then verifiers look at no common name, and whoever maps it to an account finds
// it as it was. What looks like a host that is not permitted is refused.
func (ca *CA) acceptSubject(o Order, subject string, names *Names) error {
	if ip := net.ParseIP(subject); ip != nil && len(names.IPs) == 0 && !ca.permitsIP(ip) {
		return ca.foreign(subject, "an address")
	}
	if !ca.forbidsCommonName(subject, names.DNS) {
		return nil
	}
	if strings.Contains(subject, ".") {
		return ca.foreign(subject, "a host name")
	}
	for _, c := range ca.chain {
		for _, domain := range c.PermittedDNSDomains {
			beside := Names{DNS: []string{strings.ToLower(subject + "." + strings.TrimPrefix(domain, "."))}}
			if ca.permitsDNS(beside.DNS[0]) && allow(o.Profile.Name, o.Profile.Terms.Names, o.Requester, &beside) == nil {
				names.DNS = beside.DNS
				return nil
			}
		}
	}
	return nil // only Java refuses it, which verifierWarnings reports, and others may want the name as it is
}

func (ca *CA) foreign(subject, what string) error {
	return fmt.Errorf("%w: the common name %q looks like %s that %q may not certify, and OpenSSL and Java would refuse the certificate: ask for another common name, or for a permitted name beside it",
		ErrName, subject, what, ca.Cert.Subject.CommonName)
}
