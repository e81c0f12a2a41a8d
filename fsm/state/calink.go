package state

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// LinkKind is the role of a CALink among the certificates of its key.
type LinkKind uint8

// Kinds of links.
const (
	LinkCurrent LinkKind = iota + 1 // new certificates are delivered with it
	LinkFormer                      // it was current before a renewal, a move or an import
	LinkCross                       // another root has certified this root
	LinkUnused                      // it exists, but the key was never bound to it
)

// A CALink is one certificate of a CA key, with its chain up to the next CA of the cluster. Links are
// derived from rows, and never stored.
type CALink struct {
	Kind LinkKind
	CA   *lifecycle.CACert // the row of the certified key

	// Certs has the certificate of the key, followed by those of any outside CAs above it.
	Certs []LinkCert
	// Signer signed the last of Certs. It is nil if the link is self-signed or ends outside the cluster.
	Signer *lifecycle.CACert
	// ParentCRLs are the imported CRLs of the outside CAs.
	ParentCRLs []*lifecycle.ParentCRL
	// Binding is when chains began to include the link. It is zero if that is unknown or never happened.
	Binding lifecycle.CABinding
}

// A LinkCert is one certificate of a CALink.
type LinkCert struct {
	ID                  lifecycle.UntrackedID // its KID is empty unless the link's Signer signed it
	DER                 []byte                // nil if the certificate is known only from its Record
	NotBefore, NotAfter lifecycle.Instant
	Revocation          *lifecycle.CertRevocation
	Record              *lifecycle.Certificate // nil if it has none
}

// Own returns the certificate of the link's key.
func (l CALink) Own() LinkCert { return l.Certs[0] }

// Top returns the last certificate of the link.
func (l CALink) Top() LinkCert { return l.Certs[len(l.Certs)-1] }

// DERs returns the link's certificates, without one that is known only from its record.
func (l CALink) DERs() (ders [][]byte) {
	for _, cert := range l.Certs {
		if cert.DER != nil {
			ders = append(ders, cert.DER)
		}
	}
	return ders
}

// EndsAtRoot reports whether the link's last certificate is a root, inside or outside the cluster.
func (l CALink) EndsAtRoot() bool { return l.Signer == nil && isSelfIssued(l.Top().DER) }

// SelfSigned reports whether the link is a root's own certificate.
func (l CALink) SelfSigned() bool { return l.Kind == LinkCurrent && l.CA.IsRoot() }

// Parent returns the CA that signed the key's own certificate, and so can revoke it. It returns nil
// for a self-signed link, and if that CA is outside the cluster.
func (l CALink) Parent() *lifecycle.CACert {
	if len(l.Certs) > 1 {
		return nil
	}
	return l.Signer
}

// HasParentOf reports whether one CA, inside or outside the cluster, is known to have signed the own
// certificates of both links.
func (l CALink) HasParentOf(other CALink) bool {
	switch {
	case l.Parent() != nil || other.Parent() != nil:
		return l.Parent() == other.Parent()
	case len(l.Certs) > 1:
		return signedFirst(l.Certs[1].DER, other.DERs())
	case len(other.Certs) > 1:
		return signedFirst(other.Certs[1].DER, l.DERs())
	}
	return bytes.Equal(l.Own().DER, other.Own().DER)
}

// renews reports whether the link replaced an earlier one that was still valid, and has the same parent
// and the same outside CAs above it.
func (l CALink) renews(earlier CALink) bool {
	replaces := earlier.Kind != LinkUnused && earlier.Binding.At < l.Binding.At && earlier.Valid(l.Binding.At)
	same := func(a, b LinkCert) bool { return bytes.Equal(a.DER, b.DER) }
	return replaces && earlier.HasParentOf(l) && slices.EqualFunc(earlier.Certs[1:], l.Certs[1:], same)
}

// Revocation returns the earliest revocation or hold of the link's certificates, or nil.
func (l CALink) Revocation() (first *lifecycle.CertRevocation) {
	for _, cert := range l.Certs {
		if r := cert.Revocation; r != nil && (first == nil || r.At < first.At) {
			first = r
		}
	}
	return first
}

// Valid reports whether no certificate of the link has expired, or is revoked or on hold.
func (l CALink) Valid(now lifecycle.Instant) bool {
	return !slices.ContainsFunc(l.Certs, func(c LinkCert) bool { return c.Revocation != nil || now > c.NotAfter })
}

// Revoked reports whether a certificate of the link is revoked, and not merely on hold.
func (l CALink) Revoked() bool {
	return slices.ContainsFunc(l.Certs, func(c LinkCert) bool { return permanent(c.Revocation) })
}

// Compromise returns the revocation that reports the link's key as compromised, or nil. An unused
// link never does, because any CA can certify a copy of the key's CSR.
func (l CALink) Compromise() *lifecycle.CertRevocation {
	if r := l.Own().Revocation; l.Kind != LinkUnused && reportsCompromise(r) {
		return r
	}
	return nil
}

// reportsCompromise reports whether r, which may be nil, is a compromise that holds for every issuer.
func reportsCompromise(r *lifecycle.CertRevocation) bool {
	return r != nil && r.Reason.IsCompromise() && !r.Scope.Limited()
}

// begins reports whether the link's own certificate is the first of an imported chain.
func (l CALink) begins(chain [][]byte) bool {
	own := l.Own()
	if own.DER != nil {
		return bytes.Equal(own.DER, chain[0])
	}
	return own.ID.Serial == lifecycle.NewRawSerial(certFacts(chain[0]).Serial) && signedFirst(l.Signer.DER, chain)
}

func (l CALink) revokedBy(issuer lifecycle.KeyID, index uint64) bool {
	r := l.Top().Revocation
	if r == nil || l.Signer == nil || l.Signer.Issuer != issuer {
		return false
	}
	return r.Index == index || r.ListedIndex() == index
}
