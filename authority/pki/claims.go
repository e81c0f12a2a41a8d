package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Claims are the parts of a certificate that the limits of its CAs apply to.
type Claims struct {
	names           Names
	subject         Subject
	rdns            pkix.RDNSequence
	purposes        []string // OIDs
	purposesUnknown bool
	isCA            bool
}

// ClaimsOf returns the claims of a certificate.
func ClaimsOf(c *x509.Certificate) *Claims {
	claims := &Claims{names: CertificateNames(c), subject: CertificateSubject(c), purposes: purposesOf(c), isCA: c.IsCA}
	if _, err := asn1.Unmarshal(c.RawSubject, &claims.rdns); err != nil {
		claims.rdns = c.Subject.ToRDNSequence()
	}
	return claims
}

// Claims returns the claims of an X.509 draft.
func (d *Draft) Claims() *Claims { return ClaimsOf(d.trial) }

// ClaimsOfRecord returns the claims of a recorded certificate. A record has no purposes, so they come
// from the profile that it was issued with. profile is nil if that is no longer known.
func ClaimsOfRecord(c *lifecycle.Certificate, profile *Profile) *Claims {
	claims := &Claims{
		names:   Names{DNS: c.DNS, IPs: c.IPs, URIs: c.URIs, Emails: c.Emails, UPNs: c.UPNs},
		subject: recordedSubject(c),
		isCA:    c.CA || c.Profile == lifecycle.ProfileCA,
	}
	if profile != nil {
		claims.purposes = purposeOIDs(profile.Terms.ExtendedUsage)
	} else {
		claims.purposesUnknown = !claims.isCA
	}
	claims.rdns = claims.subject.rdnSequence()
	return claims
}

// recordedSubject reverses Subject.String.
func recordedSubject(c *lifecycle.Certificate) (subject Subject) {
	if c.DN == "" && c.Subject != "" {
		return Subject{{oidCommonName, c.Subject}}
	}
	var text strings.Builder
	escaped := false
	for _, r := range c.DN + "," {
		switch {
		case escaped:
			text.WriteRune(r)
			escaped = false
		case r == '\\':
			escaped = true
		case r == ',':
			if a, err := parseAttribute(text.String()); err == nil {
				subject = append(Subject{a}, subject...)
			}
			text.Reset()
		default:
			text.WriteRune(r)
		}
	}
	return subject
}
