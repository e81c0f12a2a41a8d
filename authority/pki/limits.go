package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const oidAnyPurpose = "2.5.29.37.0"

// Limits are the restrictions that one CA certificate places on all certificates below it.
type Limits struct {
	Subject string // of the CA certificate
	PathLen int    // -1 means no limit
	Names   lifecycle.NameConstraints

	cert     *x509.Certificate // nil if the certificate is not signed yet
	purposes []string          // OIDs of the extended key usages; nil = unrestricted

	permittedSubjects, excludedSubjects []pkix.RDNSequence
	constrainsUPNs                      bool
}

// LimitsOf returns the limits of a CA certificate.
func LimitsOf(c *x509.Certificate) (Limits, error) {
	l := Limits{Subject: userinput.FormatName(c.Subject), PathLen: c.MaxPathLen, Names: compose.NameConstraints(c), cert: c, purposes: purposesOf(c)}
	if !c.BasicConstraintsValid { // a root of version 1
		l.PathLen = -1
	}
	if constraints := extensionValue(c, oidNameConstraints); constraints != nil {
		if err := l.parseConstraints(constraints); err != nil {
			return l, fmt.Errorf("read the name constraints of CA %q: %w", c.Subject, err)
		}
	}
	return l, nil
}

// LimitsOfTerms returns the limits of a CA certificate that follows an issuer's settings.
func LimitsOfTerms(t *lifecycle.IssuerTerms) Limits {
	return Limits{Subject: caSubject(t, t.CommonName).String(), PathLen: t.PathLen, Names: ScopeOfTerms(t).Names, purposes: purposeOIDs(t.ExtendedUsage)}
}

// WithPurposesOf returns l with the purposes of other, unless it has its own.
func (l Limits) WithPurposesOf(other Limits) Limits {
	if l.purposes == nil {
		l.purposes = other.purposes
	}
	return l
}

// purposeOIDs replaces the names of well-known purposes with their object identifiers.
func purposeOIDs(purposes []string) (oids []string) {
	for _, purpose := range purposes {
		for oid, name := range oidNames {
			if name == purpose {
				purpose = oid
			}
		}
		if purpose == compose.AnyPurpose {
			purpose = oidAnyPurpose
		}
		oids = append(oids, purpose)
	}
	return oids
}

func (l *Limits) limitsPurposes() bool {
	return l.purposes != nil && !slices.Contains(l.purposes, oidAnyPurpose)
}

func (l *Limits) limitsNames() bool { return !l.Names.Empty() || l.limitsOtherNames() }

// limitsOtherNames reports whether there are name constraints of a kind that settings cannot express.
func (l *Limits) limitsOtherNames() bool { return l.cert != nil && !enforceableConstraints(l.cert) }

func extensionValue(c *x509.Certificate, id asn1.ObjectIdentifier) []byte {
	for _, e := range c.Extensions {
		if e.Id.Equal(id) {
			return e.Value
		}
	}
	return nil
}

// purposesOf returns the OIDs of a certificate's extended key usages. It reads the extension,
// because crypto/x509 splits them into known and unknown ones.
func purposesOf(c *x509.Certificate) []string {
	oids, _, _ := readOIDList(extensionValue(c, oidExtendedKeyUsage))
	return oids
}

// parseConstraints reads the name forms that crypto/x509 skips and that our certificates can have.
func (l *Limits) parseConstraints(der []byte) error {
	type subtree struct{ Base asn1.RawValue }
	var constraints struct {
		Permitted []subtree `asn1:"optional,tag:0"`
		Excluded  []subtree `asn1:"optional,tag:1"`
	}
	if _, err := asn1.Unmarshal(der, &constraints); err != nil {
		return err
	}
	const otherName, directoryName = 0, 4 // tags of GeneralName
	for i, s := range slices.Concat(constraints.Permitted, constraints.Excluded) {
		switch s.Base.Tag {
		case otherName:
			var form asn1.ObjectIdentifier
			if _, err := asn1.Unmarshal(s.Base.Bytes, &form); err != nil {
				return err
			}
			l.constrainsUPNs = l.constrainsUPNs || form.Equal(oidUPN)
		case directoryName:
			var name pkix.RDNSequence
			if _, err := asn1.Unmarshal(s.Base.Bytes, &name); err != nil {
				return err
			}
			if i < len(constraints.Permitted) {
				l.permittedSubjects = append(l.permittedSubjects, name)
			} else {
				l.excludedSubjects = append(l.excludedSubjects, name)
			}
		}
	}
	return nil
}

// checkLimits checks a trial certificate against the limits of the whole chain, as far as
// crypto/x509 ignores them or departs from RFC 5280 section 4.2.1.10.
func (ca *CA) checkLimits(c *x509.Certificate) error {
	if !ca.limited {
		return nil
	}
	claims := ClaimsOf(c)
	for i := range slices.Backward(ca.limits) { // the CAs below repeat the constraints of those above
		l := &ca.limits[i]
		if l.PathLen >= 0 && i > l.PathLen { // it was re-signed with a smaller one
			return errors.New(l.describePathLen(i))
		}
		if excess := l.excessPurposes(claims); excess != "" {
			return fmt.Errorf("the extended key usage of CA %q allows only %s, but the profile is for %s: choose another profile or issuer",
				l.Subject, describePurposes(l.purposes), excess)
		}
		if err := l.checkNames(claims); err != nil {
			return err
		}
		if err := ca.limits.checkBetween(i, l.checkNames); err != nil {
			return err
		}
	}
	return nil
}

// excessPurposes describes the purposes of a certificate that are not the CA's, or returns "". A CA
// certificate without purposes has none, because verifiers apply the limit to the certificates below it.
func (l *Limits) excessPurposes(c *Claims) string {
	switch {
	case !l.limitsPurposes():
		return ""
	case len(c.purposes) == 0 && !c.isCA:
		return "any purpose"
	}
	return describePurposes(without(c.purposes, l.purposes))
}

func describePurposes(oids []string) string {
	names := make([]string, len(oids))
	for i, oid := range oids {
		names[i] = describeOID(oid)
	}
	return strings.Join(names, ", ")
}

// checkHosts checks the DNS names and IP addresses of a certificate.
func (l *Limits) checkHosts(c *Claims) error {
	for _, name := range c.names.DNS {
		if err := l.checkDNS("DNS name", name); err != nil {
			return err
		}
	}
	for _, ip := range c.names.IPs {
		if !(CAScope{Names: l.Names}).permitsIP(ip) {
			return l.forbids("IP address", ip, l.Names.PermittedIPs, l.Names.ExcludedIPs)
		}
	}
	// OpenSSL takes such a common name for a DNS name; see subject.go.
	cn := c.subject.commonName()
	if !c.isCA && len(c.names.DNS) == 0 && strings.Contains(cn, ".") && !strings.HasPrefix(cn, "*") && looksLikeHost(cn) {
		return l.checkDNS("common name", cn)
	}
	return nil
}

func (l *Limits) checkDNS(form, name string) error {
	lower := strings.ToLower(name)
	covers := func(domain string) bool { return domain == "" || coversDomain(domain, lower) }
	excludes := func(domain string) bool { // a wildcard also stands for each name that it matches
		_, parent, _ := strings.Cut(domain, ".")
		return covers(domain) || lower == "*."+parent
	}
	permitted := len(l.Names.PermittedDNS) == 0 || slices.ContainsFunc(l.Names.PermittedDNS, covers)
	if permitted && !slices.ContainsFunc(l.Names.ExcludedDNS, excludes) {
		return nil
	}
	return l.forbids(form, name, l.Names.PermittedDNS, l.Names.ExcludedDNS)
}

func (l *Limits) forbids(form, name string, permitted, excluded []string) error {
	return fmt.Errorf("%s %q is not permitted by the name constraints of CA %q, which %s", form, name, l.Subject, describeConstraints(permitted, excluded))
}

func describeConstraints(permitted, excluded []string) string {
	var rules []string
	if len(permitted) > 0 {
		rules = append(rules, "permit only "+strings.Join(permitted, ", "))
	}
	if len(excluded) > 0 {
		rules = append(rules, "exclude "+strings.Join(excluded, ", "))
	}
	return strings.Join(rules, " and ")
}

// describeNames is the Limit of a Violation of the name constraints.
func (l *Limits) describeNames() string {
	var permitted, excluded []string
	for _, kind := range constraintKinds(l.Names) {
		permitted = append(permitted, kind.permitted...)
		excluded = append(excluded, kind.excluded...)
	}
	text := fmt.Sprintf("it is outside the name constraints of CA %q", l.Subject)
	if l.limitsOtherNames() {
		return text
	}
	return text + ", which " + describeConstraints(permitted, excluded)
}

func (l *Limits) describePathLen(needed int) string {
	return fmt.Sprintf("CA %q has path length %d, but the chain needs %d", l.Subject, l.PathLen, needed)
}

// checkNames checks the names of a certificate that checkHosts does not.
func (l *Limits) checkNames(c *Claims) error {
	emails := slices.Clone(c.names.Emails)
	for _, a := range c.subject {
		if a.OID == oidEmailAddress { // OpenSSL checks it even if there are alternative names
			emails = append(emails, a.Value)
		}
	}
	for _, email := range emails {
		if err := l.checkName("email address", email, l.Names.PermittedEmails, l.Names.ExcludedEmails,
			func(constraint string) bool { return coversEmail(constraint, email) }); err != nil {
			return err
		}
	}
	for _, uri := range c.names.URIs {
		if err := l.checkURI(uri); err != nil {
			return err
		}
	}
	if l.constrainsUPNs && len(c.names.UPNs) > 0 {
		return fmt.Errorf("UPN %q is not permitted: CA %q has name constraints for UPNs, which are not supported", c.names.UPNs[0], l.Subject)
	}
	return l.checkSubject(c.rdns)
}

func (l *Limits) checkURI(uri string) error {
	if len(l.Names.PermittedURIs)+len(l.Names.ExcludedURIs) == 0 {
		return nil
	}
	var host string
	if parsed, err := url.Parse(uri); err == nil {
		host = strings.ToLower(parsed.Hostname())
	}
	if !isDomainName(host) {
		return fmt.Errorf("URI %q is not permitted: CA %q has name constraints for URIs, which require a domain name as the host", uri, l.Subject)
	}
	return l.checkName("URI", uri, l.Names.PermittedURIs, l.Names.ExcludedURIs, func(constraint string) bool { return coversHost(constraint, host) })
}

// checkName checks one name against the constraints for its form. Verifiers disagree on an empty
// constraint, so it permits nothing and excludes everything.
func (l *Limits) checkName(form, name string, permitted, excluded []string, matches func(constraint string) bool) error {
	if len(permitted) > 0 && !slices.ContainsFunc(permitted, matches) {
		return fmt.Errorf("%s %q is not permitted by the name constraints of CA %q, which allow only %q (a host includes no subdomains; .HOST includes only subdomains)",
			form, name, l.Subject, permitted)
	}
	for _, constraint := range excluded {
		if constraint == "" || matches(constraint) {
			return fmt.Errorf("%s %q is excluded by constraint %q of CA %q", form, name, constraint, l.Subject)
		}
	}
	return nil
}

func isDomainName(host string) bool {
	return strings.Trim(host, alphanumeric+"-_.") == "" && !slices.Contains(strings.Split(host, "."), "") && net.ParseIP(host) == nil
}

// checkSubject checks the directory name constraints, which do not apply to an empty subject.
func (l *Limits) checkSubject(subject pkix.RDNSequence) error {
	if len(subject) == 0 {
		return nil
	}
	covers := func(base pkix.RDNSequence) bool { return coversSubject(base, subject) }
	if len(l.permittedSubjects) > 0 && !slices.ContainsFunc(l.permittedSubjects, covers) {
		return fmt.Errorf("subject %q is not permitted by the name constraints of CA %q, which allow only subjects below %q", subject, l.Subject, l.permittedSubjects)
	}
	if i := slices.IndexFunc(l.excludedSubjects, covers); i >= 0 {
		return fmt.Errorf("subject %q is excluded by constraint %q of CA %q", subject, l.excludedSubjects[i], l.Subject)
	}
	return nil
}
