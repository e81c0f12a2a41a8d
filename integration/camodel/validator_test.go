package camodel

import (
	"bytes"
	"crypto/x509"
	"slices"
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
	crlMissing  verdict = "a CRL is missing"
	crlExpired  verdict = "a CRL has expired"
)

func (v verdict) lacksCRL() bool { return v == crlMissing || v == crlExpired }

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
// of a CRL only if nothing else is wrong.
func (v validator) verify(delivered []*x509.Certificate) verdict {
	path := v.path(delivered)
	if path == nil {
		return noRoot
	}
	result := accepted
	for i, cert := range path {
		if i > 0 && cert.MaxPathLen >= 0 && i-1 > cert.MaxPathLen {
			return tooLong
		}
		switch link := v.link(cert, path[min(i+1, len(path)-1)]); {
		case link.lacksCRL():
			result = link
		case link != accepted:
			return link
		}
	}
	return result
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
