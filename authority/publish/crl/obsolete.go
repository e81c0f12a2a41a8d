package crl

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Obsolete reports whether no verifier needs the CRL of a CA key: the key is destroyed and revoked, and
// its certificates and last CRL have expired. Its own certificate can last for years longer, so without
// this, the bundle of an issuer that rotates often would outgrow what clients read.
func Obsolete(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	if ca.Revocation == nil || v.Version(ca.Issuer, ca.Version).State != lifecycle.Destroyed {
		return false
	}
	if v.Issuer(ca.Issuer).IsImported(ca.Version) { // it may have signed certificates that the cluster does not know
		return false
	}
	if tally := v.CertTally(ca.KID); tally.Lasting || tally.LastNotAfter >= now || tally.HasUnstored(now) {
		return false
	}
	last := v.CRLState(ca.KID, 0)
	return last == nil || now > last.NextUpdate
}
