package ocsp

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha1" //nolint:gosec // RFC 6960 names responders by it
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Delegate is a node's responder key with its certificate for one issuing instance. It
// is immutable.
type Delegate struct {
	certificates        []byte // that of the responder, and those above it
	keyHash             [20]byte
	private             *ecdsa.PrivateKey
	notBefore, notAfter time.Time
}

// NewDelegate combines a P-256 key with its certificate for OCSP signing. above are the CA
// certificates between this one and the root, the issuing CA first. Every answer contains
// them, because a verifier may have only the root.
func NewDelegate(private *ecdsa.PrivateKey, certificate []byte, above ...[]byte) (*Delegate, error) {
	cert, err := userinput.ParseCertificate(certificate)
	if err != nil {
		return nil, fmt.Errorf("read a responder certificate: %w", err)
	}
	public, ok := cert.PublicKey.(*ecdsa.PublicKey)
	if !ok || private == nil || private.Curve != elliptic.P256() || !public.Equal(&private.PublicKey) {
		return nil, fmt.Errorf("use a responder certificate: it is not for this node's P-256 key")
	}
	if !slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning) {
		return nil, fmt.Errorf("use a responder certificate: it does not allow OCSP signing")
	}
	bits, err := publicKeyBits(cert.RawSubjectPublicKeyInfo)
	if err != nil {
		return nil, fmt.Errorf("read a responder certificate: %w", err)
	}
	return &Delegate{certificates: slices.Concat(certificate, bytes.Join(above, nil)), keyHash: sha1.Sum(bits), private: private, //nolint:gosec // a name
		notBefore: cert.NotBefore, notAfter: cert.NotAfter}, nil
}

// ValidAt reports whether the certificate is valid at this time.
func (d *Delegate) ValidAt(now time.Time) bool {
	return d != nil && !now.Before(d.notBefore) && now.Before(d.notAfter)
}

// sign makes the response. It shortens its validity to that of the certificate.
func (d *Delegate) sign(c *Content) ([]byte, error) {
	c.Responder = d.keyHash
	if c.NextUpdate.After(d.notAfter) {
		c.NextUpdate = d.notAfter
	}
	tbs := c.TBS()
	digest := sha256.Sum256(tbs)
	signature, err := ecdsa.SignASN1(rand.Reader, d.private, digest[:])
	if err != nil {
		return nil, fmt.Errorf("sign an OCSP response: %w", err)
	}
	return Assemble(tbs, signature, d.certificates), nil
}
