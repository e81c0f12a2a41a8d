package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"slices"
	"strings"
)

const oidAnyPurpose = "2.5.29.37.0"

// limits are the restrictions that one CA certificate places on all certificates below it, as far
// as crypto/x509 ignores them or departs from RFC 5280 section 4.2.1.10.
type limits struct {
	ca       *x509.Certificate
	between  []*x509.Certificate // the CA certificates from the issuer up to, but without, ca
	purposes []string            // OIDs of the extended key usages; nil = unrestricted

	permittedSubjects, excludedSubjects []pkix.RDNSequence
	constrainsUPNs                      bool
}

// chainLimits returns the limits of the certificates that have any. chain begins with the issuer.
func chainLimits(chain []*x509.Certificate) (all []limits, err error) {
	for i, c := range chain {
		l := limits{ca: c, between: chain[:i], purposes: purposesOf(c)}
		constraints := extensionValue(c, oidNameConstraints)
		if constraints != nil {
			if err := l.parseConstraints(constraints); err != nil {
				return nil, fmt.Errorf("read the name constraints of CA %q: %w", c.Subject, err)
			}
		}
		if constraints != nil || l.purposes != nil {
			all = append(all, l)
		}
	}
	return all, nil
}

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
func (l *limits) parseConstraints(der []byte) error {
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

// checkLimits checks a trial certificate against the limits of the whole chain.
func (ca *CA) checkLimits(c *x509.Certificate) error {
	for _, l := range ca.limits {
		if err := l.checkPurposes(c); err != nil {
			return err
		}
		if err := l.checkNames(c); err != nil {
			return err
		}
		for _, between := range l.between {
			if err := l.checkNames(between); err != nil && !SelfIssued(between) {
				return fmt.Errorf("the certificate of CA %q is invalid: %w", between.Subject, err)
			}
		}
	}
	return nil
}

// checkPurposes requires every purpose of c to be one of the CA's. A CA certificate without
// purposes is allowed, because verifiers apply the limit to the certificates below it.
func (l *limits) checkPurposes(c *x509.Certificate) error {
	if l.purposes == nil || slices.Contains(l.purposes, oidAnyPurpose) {
		return nil
	}
	requested := purposesOf(c)
	excess := describePurposes(without(requested, l.purposes))
	if len(requested) == 0 && !c.IsCA {
		excess = "any purpose"
	}
	if excess == "" {
		return nil
	}
	return fmt.Errorf("the extended key usage of CA %q allows only %s, but the profile is for %s: choose another profile or issuer",
		l.ca.Subject, describePurposes(l.purposes), excess)
}

func describePurposes(oids []string) string {
	names := make([]string, len(oids))
	for i, oid := range oids {
		names[i] = describeOID(oid)
	}
	return strings.Join(names, ", ")
}

func (l *limits) checkNames(c *x509.Certificate) error {
	emails := slices.Clone(c.EmailAddresses)
	for _, a := range CertificateSubject(c) {
		if a.OID == oidEmailAddress { // OpenSSL checks it even if there are alternative names
			emails = append(emails, a.Value)
		}
	}
	for _, email := range emails {
		if err := l.checkName("email address", email, l.ca.PermittedEmailAddresses, l.ca.ExcludedEmailAddresses,
			func(constraint string) bool { return coversEmail(constraint, email) }); err != nil {
			return err
		}
	}
	for _, uri := range c.URIs {
		host := strings.ToLower(uri.Hostname())
		if len(l.ca.PermittedURIDomains)+len(l.ca.ExcludedURIDomains) > 0 && !isDomainName(host) {
			return fmt.Errorf("URI %q is not permitted: CA %q has name constraints for URIs, which require a domain name as the host", uri, l.ca.Subject)
		}
		if err := l.checkName("URI", uri.String(), l.ca.PermittedURIDomains, l.ca.ExcludedURIDomains,
			func(constraint string) bool { return coversHost(strings.ToLower(constraint), host) }); err != nil {
			return err
		}
	}
	if upns := certificateUPNs(c); l.constrainsUPNs && len(upns) > 0 {
		return fmt.Errorf("UPN %q is not permitted: CA %q has name constraints for UPNs, which are not supported", upns[0], l.ca.Subject)
	}
	return l.checkSubject(c)
}

// checkName checks one name against the constraints for its form. Verifiers disagree on an empty
// constraint, so it permits nothing and excludes everything.
func (l *limits) checkName(form, name string, permitted, excluded []string, matches func(constraint string) bool) error {
	if len(permitted) > 0 && !slices.ContainsFunc(permitted, matches) {
		return fmt.Errorf("%s %q is not permitted by the name constraints of CA %q, which allow only %q (a host includes no subdomains; .HOST includes only subdomains)",
			form, name, l.ca.Subject, permitted)
	}
	for _, constraint := range excluded {
		if constraint == "" || matches(constraint) {
			return fmt.Errorf("%s %q is excluded by constraint %q of CA %q", form, name, constraint, l.ca.Subject)
		}
	}
	return nil
}

func isDomainName(host string) bool {
	return strings.Trim(host, alphanumeric+"-_.") == "" && !slices.Contains(strings.Split(host, "."), "") && net.ParseIP(host) == nil
}

// checkSubject checks the directory name constraints, which do not apply to an empty subject.
func (l *limits) checkSubject(c *x509.Certificate) error {
	if len(l.permittedSubjects)+len(l.excludedSubjects) == 0 || len(c.Subject.Names) == 0 {
		return nil
	}
	var subject pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &subject); err != nil {
		return fmt.Errorf("read the subject: %w", err)
	}
	covers := func(base pkix.RDNSequence) bool { return coversSubject(base, subject) }
	if len(l.permittedSubjects) > 0 && !slices.ContainsFunc(l.permittedSubjects, covers) {
		return fmt.Errorf("subject %q is not permitted by the name constraints of CA %q, which allow only subjects below %q", subject, l.ca.Subject, l.permittedSubjects)
	}
	if i := slices.IndexFunc(l.excludedSubjects, covers); i >= 0 {
		return fmt.Errorf("subject %q is excluded by constraint %q of CA %q", subject, l.excludedSubjects[i], l.ca.Subject)
	}
	return nil
}
