package health

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const newRootHint = "create a new root and issuers under it: docs/operations/disaster-recovery.md#lost-root-ca"

const replaceRootHint = "replace the root: docs/operations/key-compromise.md#root-ca"

const renewHint = "renew or revoke them: chancery cert list --status late"

// IssuerProblems returns the problems of all CA certificates and their CRLs.
func (c Cluster) IssuerProblems(dependents *Dependents) []Problem {
	problems := c.lostCAProblems()
	validity := newFailureValidity(c.View, c.Now)
	for _, ca := range c.View.CACerts("") {
		expired := c.Now > c.View.RevocationDataUntil(ca)
		if expired && c.Now > c.View.CertTally(ca.KID).LastNotAfter { // those with an earlier chain may outlast it
			continue
		}
		if d := validity.failedLink(ca); d != nil && dependents.hasUnrenewed(validity, ca, chainHasFailed) {
			problems = append(problems, unverifiable(ca, d, c.reissueHint(d.CA)))
		} else {
			problems = append(problems, validity.originalChainProblems(ca, dependents)...)
		}
		if expired {
			continue
		}
		problems = append(problems, c.pendingParentCRLs(ca)...)
		if !c.View.NeedsRevocationData(ca, c.Now) {
			continue
		}
		l := c.CRL(ca)
		if (l.Blocked() || l.Overdue) && dependents.InUse(c, ca) {
			problems = append(problems, c.staleCRL(l))
		}
		if c.revocationStuck(l) {
			problems = append(problems, Problem{Code: RevocationUnpublished, Critical: true, Key: ca.Issuer, Cause: l.causes(), Hint: c.PublishHint(l),
				Message: fmt.Sprintf("a revocation or release is not on the CRL of %s (%s): verifiers that check CRLs still see the previous status", caName(ca), l.Reason())})
		}
	}
	return problems
}

func unverifiable(ca *lifecycle.CACert, d *Deadline, hint string) Problem {
	since := "stopped verifying at"
	if d.Cause == CARevoked { // verifiers may not know yet: an external CA must list it, and nothing can list a root
		since = "have been below a revoked CA since"
	}
	return Problem{Code: Unverifiable, Critical: true, Key: ca.Issuer, Deadline: d.At, Hint: hint,
		Message: fmt.Sprintf("certificates of %s %s %s and have not been renewed: %s", caName(ca), since, d.At, d)}
}

// pendingParentCRLs reports the CRLs above ca that a recovery has left for review.
func (c Cluster) pendingParentCRLs(ca *lifecycle.CACert) (problems []Problem) {
	for _, crl := range c.View.CRLsAbove(ca) {
		if crl.Pending != nil {
			problems = append(problems, Problem{Code: RevocationUnpublished, Critical: true, Key: ca.Issuer, Cause: "a parent's CRL awaits review",
				Message: fmt.Sprintf("nodes serve CRL %d of a CA above %s, because a recovery has left CRL %d for review", crl.Number, caName(ca), crl.PendingNumber),
				Hint:    fmt.Sprintf("chancery issuer import-crl %s --parent --crl FILE", ca.Issuer)})
		}
	}
	return problems
}

// failedLink returns why the current chain of ca has failed, or nil. CRLs have their own problems.
func (v *Validity) failedLink(ca *lifecycle.CACert) *Deadline {
	c := v.cluster
	if d := c.revokedLink(ca); d != nil {
		return d
	}
	if root := c.View.WithdrawnRoot(ca, c.Now); root != nil {
		return c.withdrawal(root.CA)
	}
	d := v.ChainDeadline(ca.KID)
	if d == nil || d.At > c.Now {
		return nil
	}
	if d.Cause == CAExpired || d.Cause == CAWithdrawn { // a root's cross-certificate may have failed earlier
		return d
	}
	// A CRL has failed first, but nothing reports that of an expired CA.
	for _, link := range state.LinksAbove(ca, v.currentLink) {
		if expiry := v.expiry(link); expiry != nil && expiry.At < min(c.Now, ca.NotAfter) {
			return expiry
		}
	}
	return nil
}

func (c Cluster) revokedLink(ca *lifecycle.CACert) *Deadline {
	if revoked := c.View.RevokedInChain(ca); revoked != nil {
		return c.deadline(revoked.CA, revoked.At)
	}
	return nil
}

func (c Cluster) revocationStuck(l CRL) bool {
	if !l.Outdated || l.Expired && len(l.Holders.Remaining()) == 0 && l.restoreHint == "" { // verifiers reject all its certificates for good
		return false
	}
	return l.Blocked() || l.Overdue || c.Now > c.entryTime(c.View.CertTally(l.CA.KID).LastRealChange()).Add(revocationGrace)
}

func (c Cluster) staleCRL(l CRL) Problem {
	p := Problem{Code: CRLExpiring, Key: l.CA.Issuer, Cause: l.causes(), Deadline: l.NextUpdate, Hint: l.RecoveryHint()}
	name, lost := caName(l.CA), len(l.Holders.Remaining()) == 0
	if lost {
		p.Hint = alternatives(p.Hint, c.reissueHint(l.CA))
	}
	const effect = "verifiers that check CRLs reject every certificate below it"
	switch {
	case l.NextUpdate == 0:
		p.Code, p.Critical = CRLExpired, c.View.CertTally(l.CA.KID).LastNotAfter != 0
		p.Message = fmt.Sprintf("%s has no CRL (%s): %s", name, l.Reason(), effect)
	case l.Expired:
		p.Code, p.Critical = CRLExpired, true
		p.Message = fmt.Sprintf("the CRL of %s expired at %s (%s): %s", name, l.NextUpdate, l.Reason(), effect)
	case l.Missing:
		p.Code, p.Critical, p.Deadline = CRLExpired, true, 0
		p.Message = fmt.Sprintf("this node has no CRL of %s to serve (%s): verifiers that fetch the CRL here reject every certificate below that CA", name, l.Reason())
	case lost:
		p.Code, p.Critical = ReissueDeadline, l.NextUpdate < c.Now.Add(lifecycle.Day)
		p.Message = fmt.Sprintf("certificates below %s stop verifying %s, when its last CRL expires (%s)", name, c.countdown(l.NextUpdate), l.Reason())
	default:
		p.Message = fmt.Sprintf("the CRL of %s is not being re-signed (%s) and expires %s; after that, %s", name, l.Reason(), c.countdown(l.NextUpdate), effect)
	}
	return p
}

// PublishHint returns how to make verifiers reject a certificate that is missing from l.
func (c Cluster) PublishHint(l CRL) string {
	switch kind := c.View.Issuer(l.CA.Issuer).Kind; {
	case len(l.Holders.Remaining()) > 0:
		return l.RecoveryHint()
	case kind == lifecycle.RootIssuer:
		return alternatives(l.RecoveryHint(), newRootHint)
	case kind == lifecycle.IssuingIssuer:
		return alternatives(l.RecoveryHint(), fmt.Sprintf("renew its other certificates, then revoke the CA: chancery cert revoke %x --reason cessationOfOperation", l.CA.Serial))
	case l.CA.Shared() && c.View.CertifiedByCeremony(l.CA.Issuer):
		return alternatives(l.RecoveryHint(), fmt.Sprintf("renew its other certificates, then chancery key revoke %s --version %d --reason cessationOfOperation --distrust, then %s",
			l.CA.Issuer, l.CA.Version, CeremonyHint))
	}
	return alternatives(l.RecoveryHint(), fmt.Sprintf("have the external CA revoke serial %x", l.CA.Serial))
}

func (c Cluster) reissueHint(ca *lifecycle.CACert) string {
	switch {
	case c.View.Issuer(ca.Issuer).Kind != lifecycle.RootIssuer:
		return renewHint
	case c.DistrustedAt(ca) != 0:
		return replaceRootHint
	case c.withdrawal(ca) != nil:
		return renewHint
	}
	return newRootHint
}

func caName(ca *lifecycle.CACert) string {
	return fmt.Sprintf("%s [%s]", ca.Issuer, lifecycle.ShortKID(ca.KID))
}
