package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The signing node checks a certificate against the limits in the settings of every issuer in its
// chain. Apply parses no extensions, so it only checks that those limits have not narrowed since.

// EnforcesLimitSettings reports whether the limits in an issuer's settings apply to the certificates
// below it before they are in its CA certificate.
func (r rows) EnforcesLimitSettings() bool { return r.Cluster().Format >= command.Format10 }

// limitsExceed reports whether the path length, names or purposes of t may allow a certificate that
// those of limit forbid. Any change of the name constraints counts.
func limitsExceed(t, limit *lifecycle.IssuerTerms) bool {
	morePurposes := len(limit.ExtendedUsage) > 0 && (len(t.ExtendedUsage) == 0 || missing(t.ExtendedUsage, limit.ExtendedUsage))
	return morePurposes || t.PathLen > limit.PathLen || !sameEncoding(t.Names, limit.Names)
}

// LimitsIndex returns the last entry that may have narrowed the limits of an issuer in the chain of a
// CA key. It returns 0 if there is none, and for the key of an SSH CA.
func (r rows) LimitsIndex(kid string) (index uint64) {
	for _, ca := range r.CAChain(r.caCertByKID(kid)) {
		index = max(index, r.Issuer(ca.Issuer).LimitsIndex)
	}
	return index
}

// checkLimitsCurrent refuses a certificate if a limit above it has narrowed after the entry checkedAt.
// The cluster's own CA and responder certificates do not depend on those limits.
func (x *tx) checkLimitsCurrent(serial lifecycle.Serial, kid, profile string, checkedAt uint64) Outcome {
	if profile == lifecycle.ProfileCA || profile == lifecycle.ProfileOCSP || x.LimitsIndex(kid) <= checkedAt {
		return Outcome{}
	}
	return refuse(Conflict, serial.String(), "the limits of a CA in its chain changed during the request")
}
