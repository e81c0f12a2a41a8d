package pki

import (
	"crypto/x509"
	"slices"
)

// CertificateNames returns the subject alternative names of a certificate.
func CertificateNames(cert *x509.Certificate) Names {
	names := Names{DNS: cert.DNSNames, Emails: cert.EmailAddresses}
	for _, ip := range cert.IPAddresses {
		names.IPs = append(names.IPs, ip.String())
	}
	for _, uri := range cert.URIs {
		names.URIs = append(names.URIs, uri.String())
	}
	return names
}

// HasUsagesOf reports whether the profile grants exactly the extended key usages of a certificate.
func (p *Profile) HasUsagesOf(cert *x509.Certificate) bool {
	for _, name := range p.Terms.ExtendedUsage {
		u, err := extendedUsage(name)
		if err != nil || u.named && !slices.Contains(cert.ExtKeyUsage, u.known) || !u.named && !slices.ContainsFunc(cert.UnknownExtKeyUsage, u.oid.Equal) {
			return false
		}
	}
	return !p.ForSSH() && len(p.Terms.ExtendedUsage) == len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage)
}
