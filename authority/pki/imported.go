package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// CheckImported compares a CA certificate from an external CA with the request of DraftCSR.
// The error lists everything that makes it unusable: what verifiers would reject, and what
// allows more than the issuer's terms. notes list harmless differences. The order's serial
// is not used.
func CheckImported(der []byte, o CAOrder) (cert *x509.Certificate, notes []string, err error) {
	cert, err = userinput.ParseCertificate(der)
	if err != nil {
		return nil, nil, fmt.Errorf("read the CA certificate: %w", err)
	}
	if !sameKey(cert, o.SPKI) {
		return nil, nil, errors.New("the certificate is for another key than this instance's")
	}
	c := comparison{cert: cert, order: &o}
	if c.before, err = o.formerCert(); err != nil {
		return nil, nil, err
	}
	c.authority()
	c.validity()
	c.subject()
	// The current certificate is imported again to replace its chain. The terms may have changed since.
	if !cert.Equal(c.before) {
		c.pathLen()
		c.names()
		c.purposes()
	}
	if len(c.faults) > 0 {
		return nil, nil, errors.New("the CA certificate " + strings.Join(c.faults, "; "))
	}
	return cert, c.notes, nil
}

// comparison collects the faults of an imported CA certificate, and other differences.
type comparison struct {
	cert          *x509.Certificate
	order         *CAOrder
	before        *x509.Certificate // the key's current CA certificate, nil = none
	faults, notes []string
}

func (c *comparison) fault(format string, args ...any) {
	c.faults = append(c.faults, fmt.Sprintf(format, args...))
}

func (c *comparison) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// usageOfCA is the key usage of a CA certificate.
const usageOfCA = x509.KeyUsageCertSign | x509.KeyUsageCRLSign

// authority checks that the certificate is a CA certificate.
func (c *comparison) authority() {
	if !c.cert.IsCA || !c.cert.BasicConstraintsValid {
		c.fault("is no CA certificate (basicConstraints)")
	}
	switch usage := c.cert.KeyUsage; {
	case usage&usageOfCA != usageOfCA:
		c.fault("may not sign certificates and CRLs (keyUsage needs keyCertSign and cRLSign)")
	case usage != usageOfCA:
		c.note("its keyUsage allows more than to sign certificates and CRLs: the key does nothing else here")
	}
	if len(c.cert.ExtKeyUsage)+len(c.cert.UnknownExtKeyUsage) > 0 && len(c.order.Terms.ExtendedUsage) == 0 {
		c.note("it has extended key usages: the issuer refuses certificates for other purposes")
	}
	if len(c.cert.SubjectKeyId) == 0 {
		c.fault("has no subjectKeyIdentifier")
	}
	for _, id := range c.cert.UnhandledCriticalExtensions {
		c.fault("has a critical extension that is unknown here: %v", id)
	}
	switch c.cert.SignatureAlgorithm {
	case x509.MD2WithRSA, x509.MD5WithRSA, x509.SHA1WithRSA, x509.DSAWithSHA1, x509.ECDSAWithSHA1:
		c.fault("is signed with %s, which verifiers refuse", c.cert.SignatureAlgorithm)
	}
}

func (c *comparison) validity() {
	now, from, to := timeOf(c.order.Now), c.cert.NotBefore, c.cert.NotAfter
	switch {
	case !to.After(now):
		c.fault("expired at %s", to.UTC().Format(time.RFC3339))
	case from.After(now.Add(24 * time.Hour)):
		c.fault("begins only at %s", from.UTC().Format(time.RFC3339))
	case from.After(now):
		c.note("it begins at %s: nothing is issued before", from.UTC().Format(time.RFC3339))
	}
	asked := timeOf(c.order.Now.Add(c.order.Terms.CAValidity))
	if d := to.Sub(asked); d > 24*time.Hour || d < -24*time.Hour {
		c.note("it ends at %s; by the issuer's terms (ca_validity %s) that would be %s", to.UTC().Format(time.RFC3339), c.order.Terms.CAValidity, asked.UTC().Format(time.RFC3339))
	}
}

func (c *comparison) subject() {
	cert := c.cert
	switch asked := caSubject(&c.order.Terms, c.order.Subject).String(); {
	case cert.Subject.CommonName == "" || len(cert.Subject.CommonName) > lifecycle.MaxSubjectBytes || !lifecycle.Printable(cert.Subject.CommonName):
		c.fault("has no common name of 1 to %d printable bytes", lifecycle.MaxSubjectBytes)
	case bytes.Equal(cert.RawSubject, cert.RawIssuer):
		c.fault("names itself as its issuer, %s: verifiers would take it for a root", cert.Subject)
	case c.before != nil && !bytes.Equal(cert.RawSubject, c.before.RawSubject):
		c.fault("has the subject %s, and what its key has signed names %s as its issuer: another name needs another key (chancery key rotate)", cert.Subject, c.before.Subject)
	case c.before != nil && !bytes.Equal(cert.SubjectKeyId, c.before.SubjectKeyId):
		c.fault("has another subjectKeyIdentifier than the certificate before, which what its key has signed names")
	case c.before == nil && FormatSubject(cert.RawSubject) != asked:
		c.note("its subject is %s; the request asks for %s", FormatSubject(cert.RawSubject), asked)
	}
}

func (c *comparison) pathLen() {
	switch n, asked := c.cert.MaxPathLen, c.order.Terms.PathLen; {
	case !c.cert.IsCA || n == asked:
	case n < 0:
		c.note("it has no path length; the issuer's terms say %d, and no more is signed here", asked)
	case n < asked:
		c.fault("has path length %d and the issuer's terms say %d", n, asked)
	default:
		c.note("it has path length %d; the issuer's terms say %d, and no more is signed here", n, asked)
	}
}

// purposes compares the extended key usages, if the issuer's settings have any.
func (c *comparison) purposes() {
	asked, got := ScopeOfTerms(&c.order.Terms).ExtendedUsage, ScopeOf(c.cert).ExtendedUsage
	if len(asked) > 0 {
		c.constraint("purposes", asked, got, nil, nil, func(a, b string) bool { return a == b })
	}
}

// names compares the name constraints, RFC 5280 section 4.2.1.10.
func (c *comparison) names() {
	cert, asked := c.cert, &c.order.Terms.Names
	if before := len(c.faults); constrained(cert) || !asked.Empty() {
		got := compose.NameConstraints(cert)
		c.constraint("DNS names", asked.PermittedDNS, got.PermittedDNS, asked.ExcludedDNS, got.ExcludedDNS, coversDomain)
		c.constraint("addresses", asked.PermittedIPs, got.PermittedIPs, asked.ExcludedIPs, got.ExcludedIPs, coversRange)
		c.constraint("email addresses", asked.PermittedEmails, cert.PermittedEmailAddresses, asked.ExcludedEmails, cert.ExcludedEmailAddresses, coversEmail)
		c.constraint("URI hosts", asked.PermittedURIs, got.PermittedURIs, asked.ExcludedURIs, got.ExcludedURIs, coversHost)
		if before == len(c.faults) && !cert.PermittedDNSDomainsCritical {
			c.note("its name constraints are not critical: verifiers that do not know them pass them by")
		}
	}
}

// constraint compares the constraints for one kind of names. covers reports whether its first
// argument includes all names of the second.
func (c *comparison) constraint(what string, permit, permitted, exclude, excluded []string, covers func(wide, narrow string) bool) {
	switch {
	case len(permit) > 0 && len(permitted) == 0:
		c.fault("permits any %s, and the issuer's terms only %s", what, strings.Join(permit, ", "))
	case len(permit) > 0 && !each(permitted, permit, covers):
		c.fault("permits the %s %s, and the issuer's terms only %s", what, strings.Join(permitted, ", "), strings.Join(permit, ", "))
	case len(permitted) > 0 && (len(permit) == 0 || !each(permit, permitted, covers)):
		c.note("it permits only the %s %s; the issuer's terms permit %s", what, strings.Join(permitted, ", "), cmp.Or(strings.Join(permit, ", "), "any"))
	}
	switch {
	case !each(exclude, excluded, covers):
		c.fault("does not exclude the %s %s, as the issuer's terms do", what, strings.Join(exclude, ", "))
	case !each(excluded, exclude, covers):
		c.note("it excludes the %s %s; the issuer's terms exclude %s", what, strings.Join(excluded, ", "), cmp.Or(strings.Join(exclude, ", "), "none"))
	}
}

// constraintKind has the constraints for one kind of name.
type constraintKind struct {
	name                string
	permitted, excluded []string
	covers              func(wide, narrow string) bool
}

func constraintKinds(n lifecycle.NameConstraints) []constraintKind {
	return []constraintKind{
		{"DNS names", n.PermittedDNS, n.ExcludedDNS, coversDomain},
		{"addresses", n.PermittedIPs, n.ExcludedIPs, coversRange},
		{"email addresses", n.PermittedEmails, n.ExcludedEmails, coversEmail},
		{"URI hosts", n.PermittedURIs, n.ExcludedURIs, coversHost},
	}
}

// each reports whether wide includes every element of narrow.
func each(narrow, wide []string, covers func(wide, narrow string) bool) bool {
	return !slices.ContainsFunc(narrow, func(n string) bool {
		return !slices.ContainsFunc(wide, func(w string) bool { return covers(w, n) })
	})
}
