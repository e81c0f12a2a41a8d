package camodel

import (
	"bytes"
	"crypto/x509"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ocsp"
)

// This file is the judge. It uses no code of the product, and nothing of the other files.

// A verdict is why a verifier rejects a chain, or accepted.
type verdict string

const (
	accepted    verdict = "accepted"
	noRoot      verdict = "no trusted root"
	certExpired verdict = "a certificate has expired"
	certListed  verdict = "a certificate is on a CRL"
	tooLong     verdict = "a path length is exceeded"
	badName     verdict = "a name is not permitted"
	badPurpose  verdict = "its purposes are not permitted"
	onePurpose  verdict = "only some of its purposes are permitted"
	crlMissing  verdict = "a CRL is missing"
	crlExpired  verdict = "a CRL has expired"
)

func (v verdict) lacksCRL() bool { return v == crlMissing || v == crlExpired }

// breaksLimit reports whether a limit makes every verifier reject the certificate, whatever its purpose.
func (v verdict) breaksLimit() bool { return v == tooLong || v == badName || v == badPurpose }

// signatures caches signature checks. Callers parse each certificate and CRL only once.
type signatures map[signedBy]bool

type signedBy struct {
	object any
	signer *x509.Certificate
}

func (s signatures) valid(object interface {
	CheckSignatureFrom(*x509.Certificate) error
}, signer *x509.Certificate) bool {
	key := signedBy{object, signer}
	ok, cached := s[key]
	if !cached {
		ok = object.CheckSignatureFrom(signer) == nil
		s[key] = ok
	}
	return ok
}

func refersTo(issuer, keyID []byte, ca *x509.Certificate) bool {
	return bytes.Equal(issuer, ca.RawSubject) && (len(keyID) == 0 || bytes.Equal(keyID, ca.SubjectKeyId))
}

func (s signatures) issued(ca, cert *x509.Certificate) bool {
	return refersTo(cert.RawIssuer, cert.AuthorityKeyId, ca) && s.valid(cert, ca)
}

// A validator decides like openssl verify -crl_check_all.
type validator struct {
	signatures
	responses responses
	now       time.Time
	roots     []*x509.Certificate
	crls      []*x509.RevocationList
}

// path builds the chain from delivered[0] to a root, or returns nil. Like OpenSSL, it prefers a root
// to a delivered certificate, so it uses a cross-certificate only if its subject is not trusted.
func (v validator) path(delivered []*x509.Certificate) []*x509.Certificate {
	path := []*x509.Certificate{delivered[0]}
	for {
		isIssuer := func(ca *x509.Certificate) bool {
			return !slices.Contains(path, ca) && v.issued(ca, path[len(path)-1])
		}
		if i := slices.IndexFunc(v.roots, isIssuer); i >= 0 {
			return append(path, v.roots[i])
		}
		i := slices.IndexFunc(delivered, isIssuer)
		if i < 0 {
			return nil
		}
		path = append(path, delivered[i])
	}
}

// verify decides a certificate, which is followed by the chain that came with it. It reports the lack
// of a CRL only if nothing else is wrong. One permitted purpose is enough.
func (v validator) verify(delivered []*x509.Certificate) verdict {
	path := v.path(delivered)
	if path == nil {
		return noRoot
	}
	if limit := checkLimits(path); limit.breaksLimit() {
		return limit
	}
	result := accepted
	for i, cert := range path {
		switch link := v.link(cert, path[min(i+1, len(path)-1)]); {
		case link.lacksCRL():
			result = link
		case link != accepted:
			return link
		}
	}
	return result
}

// alone returns a validator that trusts only one root.
func (v validator) alone(root *x509.Certificate) validator {
	v.roots = []*x509.Certificate{root}
	return v
}

// limits decides a certificate only by the limits of its path, if it has one.
func (v validator) limits(delivered []*x509.Certificate) verdict {
	if path := v.path(delivered); path != nil {
		return checkLimits(path)
	}
	return noRoot
}

// checkLimits decides path[0] by the path lengths, name constraints and extended key usages of the CAs
// that follow it. OpenSSL and crypto/x509 both apply those of the root too. They compare purposes with
// the verifier's, so a CA certificate may list more than its chain allows.
func checkLimits(path []*x509.Certificate) verdict {
	cert := path[0]
	remaining := slices.Clone(cert.ExtKeyUsage)
	for between, ca := range path[1:] {
		switch {
		case ca.MaxPathLen >= 0 && between > ca.MaxPathLen:
			return tooLong
		case !permitsNames(cert.DNSNames, ca.PermittedDNSDomains, ca.ExcludedDNSDomains, inDomain),
			!permitsNames(cert.IPAddresses, ca.PermittedIPRanges, ca.ExcludedIPRanges, (*net.IPNet).Contains),
			!permitsNames(cert.EmailAddresses, ca.PermittedEmailAddresses, ca.ExcludedEmailAddresses, atHost):
			return badName
		case len(ca.ExtKeyUsage) > 0:
			remaining = slices.DeleteFunc(remaining, func(u x509.ExtKeyUsage) bool { return !slices.Contains(ca.ExtKeyUsage, u) })
		}
	}
	switch {
	case cert.IsCA || len(remaining) == len(cert.ExtKeyUsage):
		return accepted
	case len(remaining) > 0:
		return onePurpose
	}
	return badPurpose
}

// permitsNames applies RFC 5280, section 4.2.1.10, to one kind of name.
func permitsNames[Name, Subtree any](names []Name, permitted, excluded []Subtree, contains func(Subtree, Name) bool) bool {
	for _, name := range names {
		hasName := func(s Subtree) bool { return contains(s, name) }
		if slices.ContainsFunc(excluded, hasName) || (len(permitted) > 0 && !slices.ContainsFunc(permitted, hasName)) {
			return false
		}
	}
	return true
}

func inDomain(domain, name string) bool { return name == domain || strings.HasSuffix(name, "."+domain) }

// atHost matches the mailboxes of one host, or after a leading dot those of all hosts below a domain.
// crypto/x509 differs from OpenSSL and the RFC: it lets a host match its subdomains too.
func atHost(host, mailbox string) bool {
	if strings.HasPrefix(host, ".") {
		return strings.HasSuffix(mailbox, host)
	}
	return strings.HasSuffix(mailbox, "@"+host)
}

// link checks the dates of one certificate, and the CRL of its issuer.
func (v validator) link(cert, issuer *x509.Certificate) verdict {
	if !v.current(cert) {
		return certExpired
	}
	switch list := v.crlOf(issuer); {
	case list == nil:
		return crlMissing
	case lists(list, cert):
		return certListed
	case v.now.Before(list.ThisUpdate) || v.now.After(list.NextUpdate):
		return crlExpired
	}
	return accepted
}

func (v validator) current(cert *x509.Certificate) bool {
	return !v.now.Before(cert.NotBefore) && !v.now.After(cert.NotAfter)
}

// crlOf returns the newest CRL that a CA has signed, or nil.
func (v validator) crlOf(ca *x509.Certificate) (newest *x509.RevocationList) {
	for _, list := range v.crls {
		if !refersTo(list.RawIssuer, list.AuthorityKeyId, ca) || !v.valid(list, ca) {
			continue
		}
		if newest == nil || list.ThisUpdate.After(newest.ThisUpdate) {
			newest = list
		}
	}
	return newest
}

func lists(list *x509.RevocationList, cert *x509.Certificate) bool {
	return slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return e.SerialNumber.Cmp(cert.SerialNumber) == 0
	})
}

// reaches reports whether any selection from pool completes chain so that it verifies. The thief of a
// CA key is not limited to the chain that was delivered.
func (v validator) reaches(chain, pool []*x509.Certificate) bool {
	if v.path(chain) != nil {
		return v.verify(chain) == accepted
	}
	last := chain[len(chain)-1]
	return slices.ContainsFunc(pool, func(ca *x509.Certificate) bool {
		if slices.Contains(chain, ca) || !v.issued(ca, last) || v.link(last, ca) != accepted {
			return false
		}
		return v.reaches(append(slices.Clip(chain), ca), pool)
	})
}

// responses caches the OCSP responses that were verified, by their DER.
type responses map[string]*ocsp.Response

func (r responses) parse(der []byte, cert, issuer *x509.Certificate) (*ocsp.Response, error) {
	key := string(der) + string(cert.Signature)
	if r[key] != nil {
		return r[key], nil
	}
	response, err := ocsp.ParseResponseForCert(der, cert, issuer)
	r[key] = response
	return response, err
}

// askOCSP returns "good", "revoked", "unknown", or why there is no usable response.
func (v validator) askOCSP(cert, issuer *x509.Certificate, post func(request []byte) []byte) string {
	request, err := ocsp.CreateRequest(cert, issuer, nil)
	if err != nil {
		return err.Error()
	}
	response, err := v.responses.parse(post(request), cert, issuer)
	switch {
	case err != nil:
		return err.Error()
	case v.now.After(response.NextUpdate):
		return "an expired response"
	case response.Certificate != nil && !v.current(response.Certificate):
		return "a response of an expired responder"
	case response.Status == ocsp.Good:
		return "good"
	case response.Status == ocsp.Revoked:
		return "revoked"
	}
	return "unknown"
}
