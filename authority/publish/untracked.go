package publish

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CertificateStatusByIssuer returns the status of a certificate with any serial number.
// issuerHash is the SHA-256 of its DER issuer name, or of the whole DER of an imported certificate.
// The result has no Issuer if the hash identifies no CA key. A certificate without a row is Good
// only if it was imported, and no other CA has one with this issuer name and serial number.
func CertificateStatusByIssuer(view *state.View, issuerHash [sha256.Size]byte, serial lifecycle.RawSerial, now lifecycle.Instant, fresh bool) (Certificate, error) {
	cas := view.CACerts("")
	importers := slices.DeleteFunc(view.ImportedCAs(), func(ca *lifecycle.CACert) bool { return !importedUnder(view, ca, serial, issuerHash) })
	var ca *lifecycle.CACert
	if i := slices.IndexFunc(cas, func(ca *lifecycle.CACert) bool { return hasSubject(ca, issuerHash) }); i >= 0 {
		ca = cas[i]
	} else if len(importers) > 0 {
		ca = importers[0]
	}
	if ca != nil {
		if own, ok := lifecycle.SerialOf(serial.Bytes()); ok {
			if status, err := CertificateStatus(view, own, now, fresh); err != nil || hasSubject(view.CACertByKID(status.IssuerKID), issuerHash) {
				return status, err
			}
		}
		status, err := importedStatus(view, ca, serial, now, fresh)
		if status.Answer == Good && len(importers) > 1 { // the caller may have the other CA's certificate
			status = Certificate{Answer: absent(fresh), Issuer: ca.Issuer, IssuerKID: ca.KID}
		}
		for _, r := range []*lifecycle.CertRevocation{view.CACompromise(ca), health.CARevocation(view, ca.KID)} {
			if r != nil && status.Answer != Revoked {
				status.Answer, status.Revocation = Revoked, r
			}
		}
		return status, err
	}
	return Certificate{Answer: absent(fresh)}, nil
}

// importedUnder reports whether ca has an imported certificate with this serial number, and with
// this hash of its DER or of its issuer name. The name may be another spelling of ca's subject.
func importedUnder(view *state.View, ca *lifecycle.CACert, serial lifecycle.RawSerial, issuerHash [sha256.Size]byte) bool {
	c, err := view.ImportedCertificate(lifecycle.UntrackedID{KID: ca.KID, Serial: serial})
	if err != nil || c == nil {
		return false
	}
	facts, _ := lifecycle.ReadCertificate(c.DER) // Apply has parsed it
	return sha256.Sum256(facts.Issuer) == issuerHash || sha256.Sum256(c.DER) == issuerHash
}

// importedStatus is untrackedStatus for a certificate that may have been imported.
func importedStatus(view *state.View, ca *lifecycle.CACert, serial lifecycle.RawSerial, now lifecycle.Instant, fresh bool) (Certificate, error) {
	c, err := view.ImportedCertificate(lifecycle.UntrackedID{KID: ca.KID, Serial: serial})
	if err != nil {
		return Certificate{Answer: absent(fresh)}, err
	}
	if c == nil {
		out, err := untrackedStatus(view, ca.Issuer, ca.KID, serial, fresh)
		unstored := &lifecycle.Certificate{Issuer: ca.Issuer, IssuerKID: ca.KID, IssuedAt: now, NotAfter: ca.NotAfter}
		if own, ok := lifecycle.SerialOf(serial.Bytes()); ok {
			unstored.IssuedAt = own.At()
		}
		validity := health.NewValidity(view, now)
		out.Deadline = validity.Deadline(unstored)
		return out, cmp.Or(err, validity.Err())
	}
	facts, _ := lifecycle.ReadCertificate(c.DER) // Apply has parsed it
	sum := sha256.Sum256(c.DER)
	out := Certificate{Issuer: ca.Issuer, IssuerKID: ca.KID, NotBefore: facts.NotBefore, NotAfter: c.NotAfter, Fingerprint: sum[:]}
	out.Serial, _ = lifecycle.SerialOf(facts.Serial)
	if c.Revocation != nil {
		out.Revocation = &c.Revocation.CertRevocation
	}
	switch {
	case c.Revocation != nil && c.Revocation.State() == lifecycle.CertRevoked:
		out.Answer = Revoked
	case !fresh:
		out.Answer = Indeterminate
	case c.Revocation != nil:
		out.Answer = OnHold
	case now > c.NotAfter:
		out.Answer = Expired
	default:
		out.Answer = Good
	}
	validity := health.NewValidity(view, now)
	out.Deadline = validity.Deadline(&lifecycle.Certificate{Issuer: ca.Issuer, IssuerKID: ca.KID, IssuedAt: facts.NotBefore, NotAfter: c.NotAfter, Index: c.Index})
	return out, validity.Err()
}

func hasSubject(ca *lifecycle.CACert, hash [sha256.Size]byte) bool {
	if ca == nil {
		return false
	}
	facts, err := lifecycle.ReadCertificate(ca.DER)
	return err == nil && sha256.Sum256(facts.Subject) == hash
}

// SignsOnlyInCluster reports whether no one can have a copy of a private key, so that the
// cluster has validated everything that the key signed.
func SignsOnlyInCluster(v *lifecycle.Version) bool {
	return v.Shared == nil || v.Shared.Provenance == lifecycle.Dealt && v.Shared.EscrowKey == nil
}

// untrackedStatusBySerial finds an untracked revocation without knowing its CA. It ignores
// the keys that can sign outside the cluster, where they may copy another CA's serial number.
func untrackedStatusBySerial(view *state.View, serial lifecycle.Serial, fresh bool) (Certificate, error) {
	for _, t := range view.CertTallies() {
		v := view.VersionByKID(t.KID)
		if v == nil || !SignsOnlyInCluster(v) {
			continue
		}
		if status, err := untrackedStatus(view, v.Key, t.KID, lifecycle.NewRawSerial(serial[:]), fresh); err != nil || status.Revocation != nil {
			return status, err
		}
	}
	return Certificate{Answer: absent(fresh), Serial: serial}, nil
}

func untrackedStatus(view *state.View, issuer lifecycle.KeyID, kid string, serial lifecycle.RawSerial, fresh bool) (Certificate, error) {
	out := Certificate{Answer: absent(fresh), Issuer: issuer, IssuerKID: kid}
	out.Serial, _ = lifecycle.SerialOf(serial.Bytes())
	r, err := view.Untracked(lifecycle.UntrackedID{KID: kid, Serial: serial})
	if r == nil {
		return out, err
	}
	out.NotAfter, out.Revocation = r.NotAfter, &r.CertRevocation
	if r.State() == lifecycle.CertRevoked {
		out.Answer = Revoked
	} else if fresh {
		out.Answer = OnHold
	}
	return out, nil
}
