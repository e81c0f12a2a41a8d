package ocsp

import (
	"context"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// untrackedSource is a Source that also knows revocations by arbitrary serial numbers.
type untrackedSource interface {
	untracked(kid string, serial []byte) (CertStatus, error)
	findImported(id *CertID) (kid string, ok bool)
}

// findImported is Directory.Find for an imported certificate that spells or encodes the name of its
// issuer differently than the CA certificate does. A CertID has the hash of that spelling.
func (s *State) findImported(id *CertID) (kid string, ok bool) {
	h := issuerHash{hash: id.Hash}
	copy(h.key[:], id.KeyHash)
	key, known := s.Directory().byKey[h]
	if _, cacheable := lifecycle.SerialOf(id.Serial); !known || cacheable { // cacheKey omits the name
		return "", false
	}
	imported, err := s.ledger.View().ImportedCertificate(lifecycle.UntrackedID{KID: key.kid, Serial: lifecycle.NewRawSerial(id.Serial)})
	if err != nil || imported == nil {
		return "", false
	}
	facts, _ := lifecycle.ReadCertificate(imported.DER) // Apply has parsed it
	d := newDirectory()
	d.add(key.kid, facts.Issuer, key.bits)
	return d.Find(id)
}

// find returns the kid of the instance that a CertID refers to.
func (r *Responder) find(d *Directory, id *CertID) (kid string, ok bool) {
	if kid, ok = d.Find(id); ok {
		return kid, true
	}
	if source, ok := r.Source.(untrackedSource); ok {
		return source.findImported(id)
	}
	return "", false
}

// untracked returns the status of a certificate without a row. It is Good only for an imported
// certificate, because otherwise nothing proves that the CA issued the serial number.
func (s *State) untracked(kid string, serial []byte) (CertStatus, error) {
	kid, _ = splitKID(kid)
	v, id := s.ledger.View(), lifecycle.UntrackedID{KID: kid, Serial: lifecycle.NewRawSerial(serial)}
	imported, err := v.ImportedCertificate(id)
	if err != nil {
		return CertStatus{}, err
	}
	if imported == nil {
		r, err := v.Untracked(id)
		if r == nil {
			return CertStatus{}, err
		}
		return CertStatus{Status: Revoked, RevokedAt: r.At, Reason: r.Reason}, nil
	}
	own := CertStatus{Status: Good}
	if r := imported.Revocation; r != nil {
		own = CertStatus{Status: Revoked, RevokedAt: r.At, Reason: r.Reason}
	}
	issuer, compromised := s.current().fallen[kid]
	if !compromised {
		return own, nil
	}
	facts, _ := lifecycle.ReadCertificate(imported.DER) // Apply has parsed it
	return issuer.statusOf(v, &lifecycle.Certificate{IssuerKID: kid, IssuedAt: facts.NotBefore, Index: imported.Index}, own)
}

// lookAll is Source.Look, extended to the serial numbers of q that do not fit a lifecycle.Serial.
func (r *Responder) lookAll(ctx context.Context, kid string, q *Request, serials []lifecycle.Serial, out []CertStatus) (Basis, error) {
	basis, err := r.Source.Look(ctx, kid, serials, out)
	source, ok := r.Source.(untrackedSource)
	for i := 0; ok && err == nil && i < len(serials); i++ {
		if !serials[i].Valid() {
			out[i], err = source.untracked(kid, q.IDs[i].Serial)
		}
	}
	return basis, err
}
