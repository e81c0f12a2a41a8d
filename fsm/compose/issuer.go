package compose

import (
	"crypto/x509"
	"net"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ImportedCATerms returns the default settings of an issuer, taken from its existing certificate. A
// subject that does not fit is replaced by name, which only affects later key versions.
func ImportedCATerms(c *x509.Certificate, kind lifecycle.IssuerKind, name string, pathLen int) lifecycle.IssuerTerms {
	t := lifecycle.DefaultIssuerTerms(kind, name)
	named := t
	named.CommonName = c.Subject.CommonName
	if len(c.Subject.Organization) > 0 {
		named.Organization = c.Subject.Organization[0]
	}
	if named.Check() == nil {
		t = named
	}
	t.PathLen, t.Names = pathLen, NameConstraints(c)
	return t
}

// NameConstraints returns the name constraints of a CA certificate, with host names in lower case.
func NameConstraints(c *x509.Certificate) lifecycle.NameConstraints {
	return lifecycle.NameConstraints{
		PermittedDNS: lower(c.PermittedDNSDomains), ExcludedDNS: lower(c.ExcludedDNSDomains),
		PermittedIPs: cidrs(c.PermittedIPRanges), ExcludedIPs: cidrs(c.ExcludedIPRanges),
		PermittedEmails: c.PermittedEmailAddresses, ExcludedEmails: c.ExcludedEmailAddresses,
		PermittedURIs: lower(c.PermittedURIDomains), ExcludedURIs: lower(c.ExcludedURIDomains),
	}
}

func lower(list []string) (out []string) {
	for _, s := range list {
		out = append(out, strings.ToLower(s))
	}
	return out
}

func cidrs(list []*net.IPNet) (out []string) {
	for _, n := range list {
		out = append(out, n.String())
	}
	return out
}
