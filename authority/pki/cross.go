package pki

import (
	"crypto/x509"
	"encoding/asn1"
	"math/big"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// PathLen returns how many CA certificates may follow a CA certificate, at most
// lifecycle.MaxPathLen.
func PathLen(c *x509.Certificate) int {
	if c.MaxPathLen < 0 {
		return lifecycle.MaxPathLen
	}
	return min(c.MaxPathLen, lifecycle.MaxPathLen)
}

// PinsIssuer reports whether the authority key identifier of a certificate specifies the issuer and
// serial number of its CA's certificate, as easy-rsa's do. OpenSSL then accepts no other certificate
// of that CA in the chain, such as a cross-certificate.
func PinsIssuer(c *x509.Certificate) bool {
	var id struct {
		KeyID []byte        `asn1:"optional,tag:0"`
		More  asn1.RawValue `asn1:"optional"`
	}
	_, err := asn1.Unmarshal(extensionValue(c, asn1.ObjectIdentifier{2, 5, 29, 35}), &id)
	return err == nil && len(id.More.FullBytes) > 0
}

// DraftCross drafts a certificate in which ca certifies another root's subject and key. It
// keeps that root's constraints and expires with whichever of the two expires first.
func (ca *CA) DraftCross(root *x509.Certificate, serial lifecycle.Serial, now lifecycle.Instant) (*Draft, error) {
	pathLen := max(0, min(PathLen(root), PathLen(ca.Cert)-1))
	t := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[:]),
		RawSubject:   root.RawSubject, SubjectKeyId: root.SubjectKeyId,
		NotBefore: root.NotBefore, NotAfter: root.NotAfter,
		BasicConstraintsValid: true, IsCA: true, MaxPathLen: pathLen, MaxPathLenZero: pathLen == 0,
		KeyUsage: usageOfCA,
	}
	for _, e := range root.Extensions {
		if e.Id.Equal(oidNameConstraints) || e.Id.Equal(oidExtendedKeyUsage) {
			t.ExtraExtensions = append(t.ExtraExtensions, e)
		}
	}
	return ca.draftSubordinate(t, root.PublicKey, serial, now)
}
