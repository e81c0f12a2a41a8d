package pki

import (
	"crypto/x509"
	"slices"
)

// CertificateNames returns the subject alternative names of a certificate.
func CertificateNames(cert *x509.Certificate) Names {
	names := Names{DNS: cert.DNSNames, Emails: cert.EmailAddresses, UPNs: certificateUPNs(cert)}
	for _, ip := range cert.IPAddresses {
		names.IPs = append(names.IPs, ip.String())
	}
	for _, uri := range cert.URIs {
		names.URIs = append(names.URIs, uri.String())
	}
	return names
}

// Renewing returns a request for the successor of a certificate, with r's key and the certificate's
// names, subject, policies and custom extensions. If keepSubject is set, the request fails unless
// the profile still allows the subject attributes other than the common name.
func (r *Request) Renewing(old *x509.Certificate, keepSubject bool) *Request {
	next := &Request{Key: r.Key, KeyType: r.KeyType, SPKI: r.SPKI, BasicConstraints: r.BasicConstraints,
		CommonName: old.Subject.CommonName, Names: CertificateNames(old), Subject: CertificateSubject(old)}
	if keepSubject {
		next.required.subject = slices.DeleteFunc(slices.Clone(next.Subject), Attribute.isCommonName)
	}
	for _, e := range old.Extensions {
		if oid := e.Id.String(); oid == extPolicies || !isReserved(oid) {
			next.Extensions = append(next.Extensions, Extension{oid, e.Critical, e.Value})
		}
	}
	for _, oid := range old.Policies {
		next.Policies = append(next.Policies, oid.String())
	}
	return next
}

// HasUsagesOf reports whether the profile grants exactly the extended key usages of a certificate.
func (p *Profile) HasUsagesOf(cert *x509.Certificate) bool {
	for _, name := range p.Terms.ExtendedUsage {
		u, err := extendedUsage(name)
		if err != nil || u.named && !slices.Contains(cert.ExtKeyUsage, u.known) || !u.named && !slices.ContainsFunc(cert.UnknownExtKeyUsage, u.oid.Equal) {
			return false
		}
	}
	return !p.ForSSH() && p.Terms.CA == nil && len(p.Terms.ExtendedUsage) == len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage)
}
