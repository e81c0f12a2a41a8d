package authority

import (
	"bytes"
	"errors"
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

	// If the public key is compromised: its other certificates that were revoked in the
	// same entry, those that are still valid, and the principal that can still log in with
	// the key.
	AlsoRevoked, StillValid []lifecycle.Serial
	Principal               string

	// OtherOwners have valid certificates for the compromised key that the reporter's scope does not cover.
	OtherOwners []lifecycle.Owner

	// Successors are its valid renewals that have other keys.
	Successors []lifecycle.Serial

	// OtherValid are its holder's other valid certificates that the fields above do not list: its
	// predecessors, their other renewals, and those with the same key.
	OtherValid []lifecycle.Serial

	// As AlsoRevoked and StillValid, for imported certificates. They may include the revoked certificate itself.
	AlsoRevokedImported, StillValidImported []lifecycle.RawSerial

	// CAWarning is set if it certifies a CA of the cluster that has other valid certificates.
	CAWarning string
}

// maxSameKey bounds how many certificates of one key are looked at.
const maxSameKey = 500

// DescribeRevoked describes revoked certificates, in the order of their serials.
func (s *Service) DescribeRevoked(v *state.View, serials []lifecycle.Serial) ([]RevokedCertificate, error) {
	found, err := v.CertificatesOf(serials)
	if err != nil {
		return nil, fmt.Errorf("look for revoked certificates: %w", err)
	}
	out, byName := make([]RevokedCertificate, 0, len(found)), nameSearches{}
	for _, c := range found {
		if c == nil {
			continue
		}
		w := RevokedCertificate{Certificate: c, IssuerSubject: string(c.Issuer)}
		if ca := v.CACertByKID(c.IssuerKID); ca != nil {
			w.IssuerSubject = ca.Subject
		}
		if r := c.Revocation; r != nil && r.Reason.IsCompromise() && len(c.SPKIHash) > 0 {
			if err := errors.Join(w.sameKey(v), w.findSuccessors(v), w.findBranches(v, byName)); err != nil {
				return nil, err
			}
		}
		if err := w.findOtherValid(v, byName); err != nil {
			return nil, err
		}
		if isCACertificate(c) {
			if w.CAWarning, err = remainingCAWarning(v, c.SPKIHash); err != nil {
				return nil, err
			}
		}
		out = append(out, w)
	}
	return out, nil
}

func (w *RevokedCertificate) findSuccessors(v *state.View) error {
	next := w.ReplacedBy
	for n := 0; next != nil && n < maxSameKey; n++ {
		c, err := v.Certificate(*next)
		if err != nil || c == nil {
			return err
		}
		if c.Revocation == nil && v.Clock() <= c.NotAfter && !bytes.Equal(c.SPKIHash, w.SPKIHash) {
			w.Successors = append(w.Successors, c.Serial)
		}
		next = c.ReplacedBy
	}
	return nil
}

// findBranches adds the renewals that findSuccessors misses. A certificate links only to its last
// renewal, so the owner's renewal hides an earlier one by a thief. Both have the same first key.
func (w *RevokedCertificate) findBranches(v *state.View, byName nameSearches) error {
	sameName, err := byName.find(v, w.Certificate)
	if err != nil {
		return fmt.Errorf("look for renewals with other keys: %w", err)
	}
	for _, c := range sameName {
		if hasFirstKeyOf(c, w.Certificate) && !bytes.Equal(c.SPKIHash, w.SPKIHash) && !slices.Contains(w.Successors, c.Serial) {
			w.Successors = append(w.Successors, c.Serial)
		}
	}
	return nil
}

// sameKey finds what else belongs to the same public key.
func (w *RevokedCertificate) sameKey(v *state.View) error {
	if p := v.PrincipalByCert(fmt.Sprintf("%x", w.SPKIHash)); p != nil && p.RevokedAt == 0 {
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
