package health

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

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
