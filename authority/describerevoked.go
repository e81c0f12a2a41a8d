package authority

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RevokedCertificate describes a revoked certificate for the person who revoked it: its
// names, and what else belongs to the same public key.
type RevokedCertificate struct {
	*lifecycle.Certificate
	IssuerSubject string // common name of its CA certificate

	// AlsoRevoked were revoked in the same entry, as part of its series or because of its public key.
	AlsoRevoked []lifecycle.Serial

	// If the public key is compromised: its other certificates that are still valid, and the principal
	// that can still log in with the key.
	StillValid []lifecycle.Serial
	Principal  string

	// OtherOwners have valid certificates for the compromised key that the reporter's scope does not cover.
	OtherOwners []lifecycle.Owner

	// Successors are the later members of its series that have other keys, and stay valid after its compromise.
	Successors []lifecycle.Serial

	// OtherValid are the valid members of its series that the fields above do not list.
	OtherValid []lifecycle.Serial

	// As AlsoRevoked and StillValid, for imported certificates. They may include the revoked certificate itself.
	AlsoRevokedImported, StillValidImported []lifecycle.RawSerial

	// CAWarning is set if it certifies a CA of the cluster that has other valid certificates.
	CAWarning string
}

// maxSameKey bounds how many certificates of one key, or of one series, are looked at.
const maxSameKey = 500

// DescribeRevoked describes revoked certificates, in the order of their serials.
func (s *Service) DescribeRevoked(v *state.View, serials []lifecycle.Serial) ([]RevokedCertificate, error) {
	found, err := v.CertificatesOf(serials)
	if err != nil {
		return nil, fmt.Errorf("look for revoked certificates: %w", err)
	}
	found = slices.DeleteFunc(found, func(c *lifecycle.Certificate) bool { return c == nil })
	series, err := v.SeriesOf(found)
	if err != nil {
		return nil, fmt.Errorf("look for renewals: %w", err)
	}
	out := make([]RevokedCertificate, 0, len(found))
	for i, c := range found {
		w := RevokedCertificate{Certificate: c, IssuerSubject: string(c.Issuer)}
		if ca := v.CACertByKID(c.IssuerKID); ca != nil {
			w.IssuerSubject = ca.Subject
		}
		compromised := c.Revocation != nil && v.BlocksKey(c, c.Revocation.Reason)
		if compromised && len(c.SPKIHash) > 0 {
			if err := w.sameKey(v); err != nil {
				return nil, err
			}
		}
		w.addSeries(series[i], compromised, v.Clock())
		if isCACertificate(c) {
			if w.CAWarning, err = remainingCAWarning(v, c.SPKIHash); err != nil {
				return nil, err
			}
		}
		out = append(out, w)
	}
	return out, nil
}

// addSeries says what has become of the other members of the certificate's series.
func (w *RevokedCertificate) addSeries(series []*lifecycle.Certificate, compromised bool, now lifecycle.Instant) {
	if w.Revocation == nil {
		return
	}
	for _, c := range series[max(0, len(series)-maxSameKey):] {
		sameKey := bytes.Equal(c.SPKIHash, w.SPKIHash)
		switch {
		case c.Serial == w.Serial, compromised && sameKey: // the method sameKey has listed it
		case c.Revocation != nil && c.Revocation.Index == w.Revocation.Index:
			w.AlsoRevoked = append(w.AlsoRevoked, c.Serial)
		case c.IsLive(now) && compromised && c.Index > w.Index:
			w.Successors = append(w.Successors, c.Serial)
		case c.IsLive(now):
			w.OtherValid = append(w.OtherValid, c.Serial)
		}
	}
}

// sameKey finds what else belongs to the same public key.
func (w *RevokedCertificate) sameKey(v *state.View) error {
	hash := fmt.Sprintf("%x", w.SPKIHash)
	if p := v.PrincipalByCert(hash); p != nil && p.RevokedAt == 0 && !v.KeyBlocked(p, lifecycle.ClientCertSource(hash)) {
		w.Principal = p.Name
	}
	page, err := v.FindCertificates(state.CertQuery{SPKIHash: w.SPKIHash, Limit: maxSameKey})
	if err != nil {
		return fmt.Errorf("look for certificates with the same key: %w", err)
	}
	for _, c := range page.Certificates {
		switch r := c.Revocation; {
		case c.Serial == w.Serial:
		case r != nil && r.Index == w.Revocation.Index:
			w.AlsoRevoked = append(w.AlsoRevoked, c.Serial)
		case r == nil && v.Clock() <= c.NotAfter && w.Revocation.Scope.Covers(w.Certificate, c):
			w.StillValid = append(w.StillValid, c.Serial)
		case r == nil && v.Clock() <= c.NotAfter && !slices.Contains(w.OtherOwners, c.Owner()):
			w.OtherOwners = append(w.OtherOwners, c.Owner())
		}
	}
	imported, err := v.ImportedWithKey(w.SPKIHash, maxSameKey)
	for _, c := range imported {
		other := &lifecycle.Certificate{Issuer: v.CACertByKID(c.ID.KID).Issuer}
		switch r := c.Revocation; {
		case r != nil && r.Index == w.Revocation.Index:
			w.AlsoRevokedImported = append(w.AlsoRevokedImported, c.ID.Serial)
		case r == nil && v.Clock() <= c.NotAfter && w.Revocation.Scope.Covers(w.Certificate, other):
			w.StillValidImported = append(w.StillValidImported, c.ID.Serial)
		}
	}
	return err
}
