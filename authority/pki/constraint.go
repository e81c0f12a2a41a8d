package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/netip"
	"slices"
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
	wideUser, wideHost := splitMailbox(wide)
	user, host := splitMailbox(narrow)
	if wideUser != "" {
		return user == wideUser && host == wideHost
	}
	return coversHost(wideHost, host)
}

// splitMailbox returns the local part with its @, if there is one, and the host in lower case.
func splitMailbox(s string) (user, host string) {
	i := strings.LastIndexByte(s, '@') + 1
	return s[:i], strings.ToLower(s[i:])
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

// coversSubject reports whether a distinguished name begins with the RDNs of base. Values are
// compared without case and insignificant spaces (RFC 5280 section 7.1).
func coversSubject(base, subject pkix.RDNSequence) bool {
	fold := func(value any) string { return strings.Join(strings.Fields(fmt.Sprint(value)), " ") }
	sameAttribute := func(a, b pkix.AttributeTypeAndValue) bool {
		return a.Type.Equal(b.Type) && strings.EqualFold(fold(a.Value), fold(b.Value))
	}
	sameRDN := func(a, b pkix.RelativeDistinguishedNameSET) bool { return slices.EqualFunc(a, b, sameAttribute) }
	return len(base) <= len(subject) && slices.EqualFunc(base, subject[:len(base)], sameRDN)
}

// constrained reports whether a CA certificate has name constraints.
func constrained(c *x509.Certificate) bool { return countConstraints(c) > 0 }

func countConstraints(c *x509.Certificate) int {
	return len(c.PermittedDNSDomains) + len(c.ExcludedDNSDomains) + len(c.PermittedIPRanges) + len(c.ExcludedIPRanges) +
		len(c.PermittedEmailAddresses) + len(c.ExcludedEmailAddresses) + len(c.PermittedURIDomains) + len(c.ExcludedURIDomains)
}
