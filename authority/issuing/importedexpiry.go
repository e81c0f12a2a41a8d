package issuing

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// importedWarnings returns the commands that report expiring imported certificates.
func importedWarnings(v *state.View, now lifecycle.Instant) (bodies []command.Body, err error) {
	expiring, err := v.ImportedExpiring(now)
	if err != nil {
		return nil, err
	}
	var due []lifecycle.UntrackedID
	for _, id := range expiring {
		if renewed, err := hasSuccessor(v, id); err != nil {
			return nil, err
		} else if !renewed {
			due = append(due, id)
		}
	}
	for batch := range slices.Chunk(due, command.MaxWarnItems) {
		bodies = append(bodies, &command.WarnExpiring{Imported: batch})
	}
	return bodies, nil
}

// maxSuccessors bounds the certificates that each search for a successor compares.
const maxSuccessors = 16

// hasSuccessor reports whether a certificate that expires later has the key of an imported one, or
// all its names. A renewal of an imported certificate is recorded like a new order.
func hasSuccessor(v *state.View, id lifecycle.UntrackedID) (bool, error) {
	old, err := v.ImportedCertificate(id)
	if err != nil || old == nil {
		return false, err
	}
	cert, err := x509.ParseCertificate(old.DER)
	if err != nil {
		return false, fmt.Errorf("parse imported certificate %s: %w", id.Serial, err)
	}
	key := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	imported, err := v.ImportedWithKey(key[:], maxSuccessors)
	if err != nil || slices.ContainsFunc(imported, func(c *state.Imported) bool { return c.Revocation == nil && c.NotAfter > old.NotAfter }) {
		return err == nil, err
	}
	q := state.CertQuery{SPKIHash: key[:], From: old.NotAfter + 1, States: []lifecycle.CertState{lifecycle.CertIssued}, Limit: maxSuccessors}
	page, err := v.FindCertificates(q)
	if err != nil || len(page.Certificates) > 0 {
		return err == nil, err
	}
	alt, commonName := pki.CertificateNames(cert), ""
	if alt.Empty() {
		commonName = cert.Subject.CommonName
	}
	names := lifecycle.IndexNames(commonName, alt.DNS, alt.IPs, alt.URIs, alt.Emails, alt.UPNs)
	if len(names) == 0 {
		return false, nil
	}
	q.SPKIHash, q.Name = nil, names[0]
	if page, err = v.FindCertificates(q); err != nil {
		return false, err
	}
	return slices.ContainsFunc(page.Certificates, func(c *lifecycle.Certificate) bool {
		have := c.Names()
		return !c.SSH() && !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(have, name) })
	}), nil
}

// lastImport returns the last entry that imported a certificate.
func lastImport(v *state.View) (index uint64) {
	for _, t := range v.CertTallies() {
		index = max(index, t.ImportedIndex)
	}
	return index
}
