// Package calimits computes what the certificates of a CA may contain: names, purposes, path length
// and expiry, for each root that its chain reaches. It finds the chains in the CA graph of fsm/state,
// which parses no extensions, and leaves the meaning of each limit to package pki.
package calimits

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A CA is one certificate in a Chain.
type CA struct {
	Issuer   lifecycle.KeyID   // "" for a CA outside the cluster
	Row      *lifecycle.CACert // nil for a CA outside the cluster, and for an issuer without a certificate
	Cert     *x509.Certificate // nil if the certificate is not signed yet
	NotAfter lifecycle.Instant
	Limits   pki.Limits
}

// Name returns the name of the CA's issuer, or the subject of a CA outside the cluster.
func (ca CA) Name() string { return cmp.Or(string(ca.Issuer), ca.Limits.Subject) }

// A Chain leads from a CA to one root.
type Chain struct {
	CAs   []CA // the CA's own certificate first, and the root last if it is known
	Cross bool // the root has cross-signed the one of the direct chain
}

// Root returns the last CA of the chain. It is not a root if an external issuer was imported without one.
func (c Chain) Root() CA { return c.CAs[len(c.CAs)-1] }

// Limits returns the limits of each CA in the chain.
func (c Chain) Limits() pki.ChainLimits {
	limits := make(pki.ChainLimits, len(c.CAs))
	for i, ca := range c.CAs {
		limits[i] = ca.Limits
	}
	return limits
}

// FirstToExpire returns the CA whose certificate expires first, and the chain with it.
func (c Chain) FirstToExpire() CA {
	return slices.MinFunc(c.CAs, func(a, b CA) int { return cmp.Compare(a.NotAfter, b.NotAfter) })
}

// Check returns why verifiers that trust the chain's root reject a certificate of its first CA, or nil.
func (c Chain) Check(claims *pki.Claims) *pki.Violation { return c.Limits().Check(claims) }

// WiderThan lists what the chain allows and before forbids. It ignores their expiry.
func (c Chain) WiderThan(before Chain) []pki.Widening { return c.Limits().WiderThan(before.Limits()) }

// Certificates returns the certificates of a chain without changes that have not happened.
func (c Chain) Certificates() (certs []*x509.Certificate) {
	for _, ca := range c.CAs {
		certs = append(certs, ca.Cert)
	}
	return certs
}

// RecordClaims returns the claims of a recorded X.509 certificate.
func RecordClaims(v *state.View, c *lifecycle.Certificate) *pki.Claims { return ClaimsOf(v, c, nil) }

// ClaimsOf returns the claims of der, or if that is nil, of the stored certificate that c describes. It
// falls back on c and its profile if the certificate is not stored or cannot be read.
func ClaimsOf(v *state.View, c *lifecycle.Certificate, der []byte) *pki.Claims {
	if der == nil {
		der, _ = v.CertificateDER(c.Serial) // nil after an error
	}
	if cert, err := userinput.ParseCertificate(der); err == nil {
		return pki.ClaimsOf(cert)
	}
	if p := v.Profile(c.Profile); p != nil && bytes.Equal(p.Hash, c.ProfileHash) {
		return pki.ClaimsOfRecord(c, &pki.Profile{Terms: p.ProfileTerms})
	}
	if p := pki.Builtin(c.Profile); p != nil && bytes.Equal(p.Hash[:], c.ProfileHash) {
		return pki.ClaimsOfRecord(c, p)
	}
	return pki.ClaimsOfRecord(c, nil)
}
