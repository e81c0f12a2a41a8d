package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Signatures of code, documents and time stamps are verified after the certificate of their
// key has expired. So from format 4 on, such a certificate can be revoked after its expiry,
// and stays on the CRL until its CA certificate expires. The CRL grows by some 60 bytes for
// each one that was revoked, and their rows are kept anyway.

// staysOnCRL reports whether a certificate must stay on the CRL after its expiry.
func (x *tx) staysOnCRL(c *lifecycle.Certificate) bool {
	if x.Cluster().Format < command.Format4 {
		return false
	}
	holder := x.holder(c.IssuerKID)
	ca := x.CACert(holder.Key, holder.Version, holder.Node)
	return ca != nil && x.clock <= x.RevocationDataUntil(ca) && lifecycle.SignsForLater(x.coldGet(TableCertDERs, serialKey(c.Serial)))
}

// staysOnCRL is the same for the leader, which proposes what to remove. It uses the rule of format 9 in
// earlier formats too, because the CA resumes its CRLs once the format is raised.
func (v *View) staysOnCRL(r Reader, ca *lifecycle.CACert, s lifecycle.Serial) bool {
	return v.Cluster().Format >= command.Format4 && v.Clock() <= v.LastCAExpiry(ca) && lifecycle.SignsForLater(r.Get(TableCertDERs, serialKey(s)))
}

// mayStayOnCRL reports whether the instance still has to be checked for such certificates.
// CA certificates do not count: nobody asks for their status after their own CRLs have
// expired.
func (x *tx) mayStayOnCRL(t *lifecycle.CertTally, c *lifecycle.Certificate) bool {
	return !t.Lasting && c.Profile != lifecycle.ProfileCA && x.Cluster().Format >= command.Format4
}

// noteLasting records whether the instance has signed such a certificate.
func (x *tx) noteLasting(t *lifecycle.CertTally, c *lifecycle.Certificate, der []byte) {
	if x.mayStayOnCRL(t, c) {
		t.Lasting = lifecycle.SignsForLater(der)
	}
}

// notePruned starts to count the certificates that left the CRLs. They were not counted
// before.
func (x *tx) notePruned() {
	for _, t := range list[lifecycle.CertTally](x.freeze(), TableTallies, "") {
		row := *t
		row.PrunedUntil = x.clock
		put(x, TableTallies, row.KID, &row)
	}
}
