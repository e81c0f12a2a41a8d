package ocsp

import (
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A revokedIssuer is a CA whose key, or an outside CA above it, is compromised. RFC 6960 section 2.7
// then allows the responder to say revoked for all certificates of this CA. That is necessary, because
// the CA also certified our responder certificates, and a verifier cannot distinguish them from those
// of an attacker.
type revokedIssuer struct {
	certStatus CertStatus
	index      uint64 // of the last entry that can have changed a response

	hasOtherChain bool // an earlier chain avoids the compromised CA
}

// revokedIssuers returns the compromised CAs by kid.
func revokedIssuers(v *state.View, rows []*lifecycle.CACert) map[string]revokedIssuer {
	out := map[string]revokedIssuer{}
	for _, ca := range rows {
		r := health.CARevocation(v, ca.KID)
		if r == nil || !r.Reason.IsCompromise() {
			continue
		}
		out[ca.KID] = revokedIssuer{
			certStatus:    CertStatus{Status: Revoked, RevokedAt: r.At, Reason: lifecycle.CACompromise},
			index:         max(ca.Rev, r.Index, lastParentCRL(v)),
			hasOtherChain: v.CACompromise(ca) == nil,
		}
	}
	return out
}

// lastParentCRL returns the index of the last import of a parent's CRL, or 0.
func lastParentCRL(v *state.View) (index uint64) {
	for _, crl := range v.ParentCRLs() {
		index = max(index, crl.Rev)
	}
	return index
}

// statusOf returns the status of one of the CA's certificates, given its own. cert is nil if it has
// no record.
func (r revokedIssuer) statusOf(v *state.View, cert *lifecycle.Certificate, own CertStatus) (CertStatus, error) {
	switch {
	case own.Status != Good && own.Reason != lifecycle.CertificateHold:
		return own, nil
	case !r.hasOtherChain:
		return r.certStatus, nil
	case cert == nil:
		return own, nil // State.untracked has decided
	}
	validity := health.NewValidity(v, v.Clock())
	if validity.CARevocation(cert) == nil {
		return own, validity.Err()
	}
	return r.certStatus, validity.Err()
}
