package health

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// maxSameKey bounds the certificates that a search for a successor with the same key compares.
const maxSameKey = 16

// ImportedRow describes an imported certificate like a stored one, but without its serial number.
func ImportedRow(v *state.View, imported *state.Imported) (*lifecycle.Certificate, *x509.Certificate, error) {
	cert, err := userinput.ParseCertificate(imported.DER)
	if err != nil {
		return nil, nil, fmt.Errorf("parse imported certificate %s: %w", imported.ID.Serial, err)
	}
	keyHash, names, notBefore := sha256.Sum256(cert.RawSubjectPublicKeyInfo), pki.CertificateNames(cert), lifecycle.Instant(cert.NotBefore.UnixMilli())
	row := &lifecycle.Certificate{Issuer: v.CACertByKID(imported.ID.KID).Issuer, IssuerKID: imported.ID.KID, State: lifecycle.CertIssued, CA: cert.IsCA, SPKIHash: keyHash[:],
		Subject: cert.Subject.CommonName, DN: userinput.FormatName(cert.Subject), DNS: names.DNS, IPs: names.IPs, URIs: names.URIs, Emails: names.Emails, UPNs: names.UPNs,
		NotBefore: notBefore, NotAfter: imported.NotAfter, IssuedAt: notBefore, Index: imported.Index}
	if dn := pki.FormatSubject(cert.RawSubject); dn != "" {
		row.DN = dn
	}
	if r := imported.Revocation; r != nil {
		row.State, row.Revocation = r.State(), &r.CertRevocation
	}
	return row, cert, nil
}

// ImportedRenewed reports whether row, a result of ImportedRow, was renewed. Nothing links an imported
// certificate to its successor, so any certificate counts that verifies for longer and has its key,
// or that the cluster issued for its names.
func (v *Validity) ImportedRenewed(row *lifecycle.Certificate) (bool, error) {
	view, end := v.cluster.View, max(v.End(row), v.cluster.Now)
	page, err := view.FindCertificates(state.CertQuery{SPKIHash: row.SPKIHash, From: end + 1, States: []lifecycle.CertState{lifecycle.CertIssued}, Limit: maxSameKey})
	if err != nil {
		return false, err
	}
	imported, err := view.ImportedWithKey(row.SPKIHash, maxSameKey)
	if err != nil {
		return false, err
	}
	sameKey := page.Certificates
	for _, other := range imported {
		if other.Revocation == nil && other.NotAfter > row.NotAfter {
			next, _, err := ImportedRow(view, other)
			if err != nil {
				return false, err
			}
			sameKey = append(sameKey, next)
		}
	}
	if slices.ContainsFunc(sameKey, func(other *lifecycle.Certificate) bool { return v.End(other) > end }) {
		return true, nil
	}
	names := *row
	if len(row.DNS)+len(row.IPs)+len(row.URIs)+len(row.Emails)+len(row.UPNs) > 0 {
		names.Subject = "" // verifiers ignore the common name, and a renewal may change it
	}
	return v.Reissued(&names)
}
