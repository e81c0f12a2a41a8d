package api

import (
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// certificateDER returns the encoding of a certificate from the state or the archive, or nil if it
// was never recorded.
func (c *call) certificateDER(row *lifecycle.Certificate) ([]byte, error) {
	der, err := c.snap.CertificateDER(row.Serial)
	if der == nil && err == nil && c.now() > row.NotAfter.Add(state.CertificateGrace) {
		_, der, err = c.snap.ArchivedCertificate(row.Serial)
	}
	return der, err
}

// certificatesOrArchived is View.CertificatesOf, extended to the archive.
func (c *call) certificatesOrArchived(serials []lifecycle.Serial) ([]*lifecycle.Certificate, error) {
	found, err := c.snap.CertificatesOf(serials)
	for i := 0; err == nil && i < len(found); i++ {
		if found[i] == nil {
			found[i], _, err = c.snap.ArchivedCertificate(serials[i])
		}
	}
	return found, err
}

// selectArchived turns the serial numbers of archived certificates into presented certificates,
// which is how any certificate without a row is revoked. A serial number that it cannot resolve
// stays in the selection, and is then reported as unknown.
func (c *call) selectArchived(sel authority.CertificateSelection) authority.CertificateSelection {
	serials := sel.Serials
	sel.Serials = nil
	for _, serial := range serials {
		if c.now() > serial.At().Add(state.CertificateGrace) {
			if p, ok := c.findArchived(sel.Issuer, serial); ok {
				sel.Presented = append(sel.Presented, p)
				continue
			}
		}
		sel.Serials = append(sel.Serials, serial)
	}
	return sel
}

func (c *call) findArchived(issuer string, serial lifecycle.Serial) (p authority.PresentedCertificate, ok bool) {
	if live, err := c.snap.Certificate(serial); live != nil || err != nil {
		return p, false
	}
	row, der, err := c.snap.ArchivedCertificate(serial)
	if der == nil || err != nil || string(row.Issuer) != issuer {
		return p, false
	}
	p, err = presentArchived(row, der)
	return p, err == nil
}

// archivedKeyWarnings warns a requester who reports an SSH key as compromised. The KRL then lists
// serial numbers instead of the key, and only those that the state has.
func (c *call) archivedKeyWarnings(v *state.View, ca lifecycle.KeyID) []string {
	if k := v.Key(ca); k == nil || k.Purpose != lifecycle.ForSSH || access.Decide(v.Principal(c.caller.Principal), permission.CertRevoke, ca).Allowed {
		return nil
	}
	if newest, err := v.NewestArchive(lifecycle.CertificateArchive); newest == nil && err == nil {
		return nil
	}
	return []string{"the report does not cover archived certificates for this key, which Git accepts for backdated commits: ask an operator to run the same command"}
}

func presentArchived(row *lifecycle.Certificate, der []byte) (p authority.PresentedCertificate, err error) {
	p = authority.PresentedCertificate{Issuer: row.Issuer, ID: lifecycle.UntrackedID{KID: row.IssuerKID, Serial: lifecycle.NewRawSerial(row.Serial[:])}}
	if !row.SSH() {
		p.Cert, err = userinput.ParseCertificate(der)
		return p, err
	}
	key, err := ssh.ParsePublicKey(der)
	if err != nil {
		return p, err
	}
	p.SSH, _ = key.(*ssh.Certificate) // Apply has verified that it is one
	return p, nil
}
