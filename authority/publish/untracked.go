package publish

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CertificateStatusBySerial is CertificateStatus with the Fingerprint, by which a caller can tell
// the stored certificate from another one with its serial number.
func CertificateStatusBySerial(view *state.View, serial lifecycle.Serial, now lifecycle.Instant, fresh bool) (Certificate, error) {
	status, err := CertificateStatus(view, serial, now, fresh)
	if err != nil || status.Issuer == "" {
		return status, err
	}
	der, err := view.CertificateDER(serial)
	if err != nil {
		return status, fmt.Errorf("look up a certificate: %w", err)
	}
	if der == nil && now > status.NotAfter {
		_, der, _ = view.ArchivedCertificate(serial) // a node can lack archive files
	}
	if der != nil {
		sum := sha256.Sum256(der)
		status.Fingerprint = sum[:]
	}
	return status, nil
}

// CertificateStatusByIssuer returns the status of a certificate with any serial number. issuerHash
// is the SHA-256 of one of these:
//   - the whole DER of a stored or imported certificate
//   - its DER issuer name
//   - that name followed by the authority key identifier, if several CAs have the name
//   - the SubjectPublicKeyInfo of its signer; see statusBySigner
//
// The result has no Issuer unless the hash and the serial number identify exactly one CA key. A
// certificate without a row is Good only if it was imported.
func CertificateStatusByIssuer(view *state.View, issuerHash [sha256.Size]byte, serial lifecycle.RawSerial, now lifecycle.Instant, fresh bool) (Certificate, error) {
	var bySerial Certificate
	own, isOwn := lifecycle.SerialOf(serial.Bytes())
	if isOwn {
		var err error
		bySerial, err = CertificateStatusBySerial(view, own, now, fresh)
		if err != nil || slices.Equal(bySerial.Fingerprint, issuerHash[:]) {
			return bySerial, err
		}
	}
	cas := casByName(view, issuerHash)
	if containsKID(cas, bySerial.IssuerKID) { // the cluster chose the serial number, so it identifies the CA
		return bySerial, nil
	}
	for _, ca := range view.ImportedCAs() {
		if !containsKID(cas, ca.KID) && importedUnder(view, ca, serial, issuerHash) {
			cas = append(cas, ca)
		}
	}
	if len(cas) == 0 {
		return statusBySigner(view, issuerHash, serial, now, fresh)
	}
	if len(cas) > 1 && !isOwn { // it was signed outside the cluster
		cas = slices.DeleteFunc(cas, func(ca *lifecycle.CACert) bool {
			v := view.Version(ca.Issuer, ca.Version)
			return v != nil && SignsOnlyInCluster(v)
		})
	}
	if len(cas) != 1 {
		return Certificate{Answer: absent(fresh)}, nil
	}
	ca := cas[0]
	status, err := importedStatus(view, ca, serial, now, fresh)
	if err != nil {
		return status, err
	}
	validity := health.NewValidity(view, now)
	status.Deadline = status.DeadlineFor(validity)
	if r := validity.CARevocation(status.issued); r != nil && status.Answer != Revoked {
		status.Answer, status.Revocation = Revoked, r
	}
	status.applyLimits(validity, status.imported)
	return status, validity.Err()
}

func containsKID(cas []*lifecycle.CACert, kid string) bool {
	return slices.ContainsFunc(cas, func(ca *lifecycle.CACert) bool { return ca.KID == kid })
}

// casByName returns the CAs with this hash of their subject, or of their subject and key identifier.
// Anonymous callers reach it, so it parses extensions only where a subject is ambiguous.
func casByName(view *state.View, hash [sha256.Size]byte) []*lifecycle.CACert {
	bySubject := map[[sha256.Size]byte][]*lifecycle.CACert{}
	for _, ca := range view.CACerts("") {
		facts, _ := lifecycle.ReadCertificate(ca.DER) // Apply has parsed it
		subject := sha256.Sum256(facts.Subject)
		bySubject[subject] = append(bySubject[subject], ca)
	}
	if cas := bySubject[hash]; cas != nil {
		return cas
	}
	var found []*lifecycle.CACert
	for _, cas := range bySubject {
		if len(cas) == 1 {
			continue
		}
		for _, ca := range cas {
			cert, err := pki.ParseCA(ca.DER)
			if err == nil && sha256.Sum256(slices.Concat(cert.RawSubject, cert.SubjectKeyId)) == hash {
				found = append(found, ca)
			}
		}
	}
	return found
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
		unstored := &lifecycle.Certificate{Issuer: ca.Issuer, IssuerKID: ca.KID, IssuedAt: now, NotAfter: view.LastCAExpiry(ca)}
		if own, ok := lifecycle.SerialOf(serial.Bytes()); ok {
			unstored.IssuedAt = own.At()
		}
		out.issued = unstored
		return out, err
	}
	facts, _ := lifecycle.ReadCertificate(c.DER) // Apply has parsed it
	sum := sha256.Sum256(c.DER)
	out := Certificate{Issuer: ca.Issuer, IssuerKID: ca.KID, NotBefore: facts.NotBefore, NotAfter: c.NotAfter, Fingerprint: sum[:], imported: c.DER}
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
	out.issued = &lifecycle.Certificate{Issuer: ca.Issuer, IssuerKID: ca.KID, IssuedAt: facts.NotBefore, NotAfter: c.NotAfter, Index: c.Index}
	return out, nil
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
