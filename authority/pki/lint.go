package pki

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// lint checks a certificate that only the throwaway key has signed: as a verifier would,
// and by RFC 5280 where verifiers are less strict.
func (ca *CA) lint(c *x509.Certificate, p *Profile, names *Names) error {
	// Verifiers of a custom extension know it, even though crypto/x509 does not.
	c.UnhandledCriticalExtensions = slices.DeleteFunc(c.UnhandledCriticalExtensions, func(id asn1.ObjectIdentifier) bool { return !isReserved(id.String()) })
	if len(c.Subject.Names) == 0 && len(names.UPNs) > 0 && len(names.UPNs) == len(names.all()) {
		return errors.New("a certificate whose only names are UPNs needs a subject: set common_name = \"request\" or subject in the profile")
	}
	if p.Terms.CA != nil {
		return ca.lintSubordinate(c)
	}
	if err := ca.lintAny(c); err != nil {
		return err
	}
	switch {
	case c.IsCA || c.MaxPathLen > 0 || c.KeyUsage&(x509.KeyUsageCertSign|x509.KeyUsageCRLSign) != 0:
		return errors.New("it could sign certificates or CRLs")
	case c.KeyUsage == 0:
		return errors.New("no key usage is left for this kind of key")
	case len(c.DNSNames) != len(names.DNS) || len(c.IPAddresses) != len(names.IPs) || len(c.URIs) != len(names.URIs) || len(c.EmailAddresses) != len(names.Emails):
		return errors.New("a name was lost on the way")
	case names.Empty() && len(c.Subject.Names) == 0:
		return errors.New("it names nobody")
	case has(c, oidNoRevAvail) && (len(c.CRLDistributionPoints) > 0 || len(c.OCSPServer) > 0):
		return errors.New("it says both that there is revocation and that there is none")
	case c.NotAfter.Sub(c.NotBefore) > time.Duration(p.Terms.MaxValidity+p.Terms.Backdate)*time.Millisecond:
		return fmt.Errorf("it lives longer than profile %s allows", p.Name)
	}
	return ca.verifyLeaf(c)
}

// lintCA is lint for a CA certificate below this one.
func (ca *CA) lintCA(c *x509.Certificate) error {
	if bytes.Equal(c.RawSubject, c.RawIssuer) {
		return errors.New("it has the subject of its own CA: verifiers would take it for a root")
	}
	if err := ca.lintAny(c); err != nil {
		return err
	}
	if !c.IsCA || c.KeyUsage != x509.KeyUsageCertSign|x509.KeyUsageCRLSign {
		return errors.New("it is no CA certificate")
	}
	return ca.verify(c)
}

func (ca *CA) lintAny(c *x509.Certificate) error {
	switch {
	case c.Version != 3:
		return fmt.Errorf("it is of version %d", c.Version)
	case c.SerialNumber.Sign() <= 0 || c.SerialNumber.BitLen() > 8*lifecycle.SerialBytes-1:
		return errors.New("its serial is not positive, or longer than 20 octets")
	case !c.NotBefore.Before(c.NotAfter):
		return errors.New("it ends before it begins")
	case c.NotBefore.Before(ca.Cert.NotBefore) || c.NotAfter.After(ca.Cert.NotAfter):
		return errors.New("its lifetime is not within its CA's")
	case len(c.SubjectKeyId) == 0 || !bytes.Equal(c.AuthorityKeyId, ca.Cert.SubjectKeyId):
		return errors.New("its key identifiers do not lead to its CA")
	case !c.BasicConstraintsValid:
		return errors.New("it has no basicConstraints")
	case len(c.UnhandledCriticalExtensions) > 0:
		return fmt.Errorf("extension %v is critical and nobody knows it", c.UnhandledCriticalExtensions[0])
	case !bytes.Equal(c.RawIssuer, ca.Cert.RawSubject):
		return errors.New("its issuer is not its CA's subject")
	}
	seen := map[string]bool{}
	for _, e := range c.Extensions {
		if id := e.Id.String(); seen[id] {
			return fmt.Errorf("extension %s stands twice", id)
		} else {
			seen[id] = true
		}
	}
	return nil
}

func has(c *x509.Certificate, id asn1.ObjectIdentifier) bool {
	return slices.ContainsFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(id) })
}

// verifyLeaf verifies a leaf with crypto/x509. Without name constraints, one verified leaf
// is enough for all: the CA does not change, and lintAny checks the lifetime.
func (ca *CA) verifyLeaf(c *x509.Certificate) error {
	if ca.proven.Load() != nil {
		return nil
	}
	if err := ca.verify(c); err != nil {
		return err
	}
	if !ca.constrained {
		ca.proven.Store(c)
	}
	return nil
}

// verify verifies the copy of the chain that the throwaway key signed, including its constraints
// for DNS names and IP addresses. It leaves email addresses and URIs to checkLimits, because
// crypto/x509 departs from RFC 5280 for them.
func (ca *CA) verify(c *x509.Certificate) error {
	copied := *c
	copied.EmailAddresses, copied.URIs = nil, nil
	return ca.verifyAsGo(&copied)
}

func (ca *CA) verifyAsGo(c *x509.Certificate) error {
	serial, _ := lifecycle.SerialOf(c.SerialNumber.Bytes())
	from, issued := c.NotBefore, timeOf(serial.At())
	for _, above := range ca.chain { // c is backdated, and a CA above may have just been certified again
		if above.NotBefore.After(from) && !above.NotBefore.After(issued) {
			from = above.NotBefore
		}
	}
	_, err := c.Verify(x509.VerifyOptions{Roots: ca.roots, Intermediates: ca.inter, CurrentTime: from.Add(time.Second),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err
}

func permitsOnlySomeURIs(ca *x509.Certificate) bool { return len(ca.PermittedURIDomains) > 0 }

// openSSLMisreadsHost reports whether OpenSSL 3.0 finds another host in u. It takes everything before
// the first colon, even one in the path, or else before the first slash.
func openSSLMisreadsHost(u *url.URL) bool {
	_, rest, _ := strings.Cut(u.String(), "://")
	host, _, found := strings.Cut(rest, ":")
	if !found {
		host, _, _ = strings.Cut(rest, "/")
	}
	return host != u.Hostname()
}

// verifierWarnings reports the common verifiers that reject c although RFC 5280 allows it.
func (ca *CA) verifierWarnings(c *x509.Certificate) (warnings []string) {
	if ca.constrained && len(c.EmailAddresses)+len(c.URIs) > 0 {
		switch err := ca.verifyAsGo(c); {
		case err == nil:
		case slices.ContainsFunc(c.URIs, func(u *url.URL) bool { return u.Host == "" }):
			warnings = append(warnings, "Go programs will reject the certificate, because it has a URN and its CA has name constraints")
		default:
			warnings = append(warnings, fmt.Sprintf("Go programs will reject the certificate, although its CA's name constraints allow it: %v", err))
		}
	}
	if slices.ContainsFunc(ca.chain, permitsOnlySomeURIs) {
		if i := slices.IndexFunc(c.URIs, openSSLMisreadsHost); i >= 0 {
			warnings = append(warnings, fmt.Sprintf("OpenSSL 3.0 will reject the certificate, because it compares more than the host of %s with the CA's name constraints", c.URIs[i]))
		}
	}
	if cn := c.Subject.CommonName; !c.IsCA && ca.forbidsCommonName(cn, c.DNSNames) {
		warnings = append(warnings, fmt.Sprintf("Java will reject the certificate, because it applies the CA's name constraints to the common name %q: request a permitted DNS name too", cn))
	}
	if slices.ContainsFunc(ca.chain, hasMappedRange) {
		warnings = append(warnings, "programs built with Go 1.27 or later will reject the certificate, because a CA in its chain has a name constraint for IPv4-mapped IPv6 addresses")
	}
	if len(ca.policyWarnings) > 0 && !hasPolicyOf(c, ca.Cert) {
		warnings = append(warnings, ca.policyWarnings...)
	}
	for _, l := range ca.limits {
		if !slices.Contains(l.purposes, oidAnyPurpose) {
			continue
		}
		if unlisted := without(purposesOf(c), l.purposes); len(unlisted) > 0 {
			warnings = append(warnings, fmt.Sprintf("OpenSSL may reject the certificate, because CA %q allows %s only through anyExtendedKeyUsage", l.Subject, describePurposes(unlisted)))
		}
	}
	return append(warnings, appleWarnings(c)...)
}
