package pki

import (
	"crypto/x509"
	"net/netip"
	"strings"
)

// The meaning of a name constraint depends on the kind of name (RFC 5280 section 4.2.1.10).
// Where verifiers interpret one differently, the covers functions return false, because their
// callers must not allow more than was agreed.

// coversDomain compares domains. A domain includes itself and everything below it. With a
// leading dot, as some CAs write it, it only includes what is below.
func coversDomain(wide, narrow string) bool {
	return narrow == wide || strings.HasSuffix(narrow, "."+strings.TrimPrefix(wide, "."))
}

// coversHost compares the hosts of URIs. A host only includes itself. With a leading dot, it
// includes all hosts below the domain.
func coversHost(wide, narrow string) bool {
	return narrow == wide || strings.HasPrefix(wide, ".") && strings.HasSuffix(narrow, wide)
}

// coversEmail compares mailboxes. A constraint is one mailbox, all mailboxes of a host, or
// with a leading dot those of all hosts below a domain. The part before the @ is
// case-sensitive.
func coversEmail(wide, narrow string) bool {
	if narrow == wide {
		return true
	}
	host := strings.ToLower(narrow[strings.LastIndexByte(narrow, '@')+1:])
	return !strings.Contains(wide, "@") && coversHost(strings.ToLower(wide), host)
}

// coversRange reports whether one address range contains another.
func coversRange(wide, narrow string) bool {
	w, err := netip.ParsePrefix(wide)
	if err != nil {
		return false
	}
	n, err := netip.ParsePrefix(narrow)
	return err == nil && w.Bits() <= n.Bits() && w.Contains(n.Addr())
}

// constrained reports whether a CA certificate has name constraints.
func constrained(c *x509.Certificate) bool { return countConstraints(c) > 0 }

func countConstraints(c *x509.Certificate) int {
	return len(c.PermittedDNSDomains) + len(c.ExcludedDNSDomains) + len(c.PermittedIPRanges) + len(c.ExcludedIPRanges) +
		len(c.PermittedEmailAddresses) + len(c.ExcludedEmailAddresses) + len(c.PermittedURIDomains) + len(c.ExcludedURIDomains)
}
