package issuing

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CACertificate is a certificate for a CA key that one of the cluster's CAs can revoke.
type CACertificate struct {
	ID         lifecycle.UntrackedID // its KID is that of the signing CA
	Serial     lifecycle.Serial      // zero if the certificate has no row
	NotAfter   lifecycle.Instant
	Revocation *lifecycle.CertRevocation
}

// CertificatesOfCA returns the unexpired certificates for the key of ca. A renewal, a move and
// cross-signing each add one and leave the others valid.
func CertificatesOfCA(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (all []CACertificate, err error) {
	is := v.Issuer(ca.Issuer)
	if is.Kind == lifecycle.ExternalIssuer {
		return externalCertificates(v, ca, now)
	}
	if i := slices.IndexFunc(is.ExternalCerts, func(old lifecycle.CACert) bool { return old.KID == ca.KID }); i >= 0 {
		if all, err = externalCertificates(v, &is.ExternalCerts[i], now); err != nil {
			return nil, err
		}
	}
	facts, _ := lifecycle.ReadCertificate(ca.DER) // Apply has parsed it
	key := sha256.Sum256(facts.SPKI)
	q := state.CertQuery{SPKIHash: key[:], Profile: lifecycle.ProfileCA, From: now,
		States: []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld, lifecycle.CertRevoked}}
	for c, err := range v.AllCertificates(q) {
		if err != nil {
			return nil, err
		}
		id := lifecycle.UntrackedID{KID: c.IssuerKID, Serial: lifecycle.NewRawSerial(c.Serial[:])}
		all = append(all, CACertificate{ID: id, Serial: c.Serial, NotAfter: c.NotAfter, Revocation: c.Revocation})
	}
	return all, nil
}

// externalCertificates covers a CA whose parent signed it outside the cluster and was imported.
// The state has only its newest certificate and the one that was imported with its key.
func externalCertificates(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (all []CACertificate, err error) {
	parent := v.CACertByKID(ca.ParentKID)
	if parent == nil {
		return nil, nil
	}
	signer, err := pki.ParseCA(parent.DER)
	if err != nil {
		return nil, err
	}
	ders := [][]byte{ca.DER}
	if s := v.Version(ca.Issuer, ca.Version).Shared; s != nil && len(s.Chain) > 0 && !bytes.Equal(s.Chain[0], ca.DER) {
		if first, err := pki.ParseCA(s.Chain[0]); err == nil && pki.SignedBy(first, signer) {
			ders = append(ders, s.Chain[0])
		}
	}
	for _, der := range ders {
		facts, _ := lifecycle.ReadCertificate(der) // Apply has parsed it
		c := CACertificate{ID: lifecycle.UntrackedID{KID: parent.KID, Serial: lifecycle.NewRawSerial(facts.Serial)}, NotAfter: facts.NotAfter}
		r, err := v.Untracked(c.ID)
		if err != nil {
			return nil, err
		}
		if r != nil {
			c.Revocation = &r.CertRevocation
		}
		if now <= c.NotAfter {
			all = append(all, c)
		}
	}
	return all, nil
}
