package lifecycle

import "slices"

// Widens reports whether p is less strict than old: whether something could be signed, or
// done with the key's versions, that old refuses or delays. It ignores the approval rules. It
// names every field that may change freely, and a change of any other field counts as wider.
func (p Policy) Widens(old Policy) bool {
	switch {
	case old.Narrows(p): // old refuses something that p allows
		return true
	case p.Issuer != old.Issuer:
		return true
	case p.Lead < old.Lead, p.DestroyWait < old.DestroyWait, p.MinReady < old.MinReady:
		return true
	case p.VerifyWindow != old.VerifyWindow: // shorter: good signatures stop verifying; longer: an old version is trusted for longer
		return true
	case p.JWKSMaxAge > old.JWKSMaxAge: // caches keep a revoked key for longer
		return true
	case p.Overdue() != old.Overdue() && (p.Overdue() == 0 || old.Overdue() != 0 && p.Overdue() > old.Overdue()):
		return true
	case p.RotateEvery != old.RotateEvery && (p.RotateEvery == 0 || old.RotateEvery != 0 && p.RotateEvery > old.RotateEvery):
		return true
	case p.VerifyOneIn > old.VerifyOneIn:
		return true
	case p.Publish != old.Publish:
		return true
	case old.ConfirmActivate && !p.ConfirmActivate:
		return true
	case p.ConfirmWithdraw != old.ConfirmWithdraw: // a version leaves the trust set earlier or later, as with the verify window
		return true
	case p.DestroyRetired && !old.DestroyRetired, p.EraseSuperseded && !old.EraseSuperseded:
		return true
	case !within(old.Require, p.Require):
		return true
	}
	return false
}

// Widens reports whether p allows certificates that old refuses. In a doubtful case it says
// yes, and also for any change of what certificates contain. old is nil for a new profile.
func (p *ProfileTerms) Widens(old *ProfileTerms) bool {
	if old == nil {
		return true
	}
	switch {
	case !within(p.Usage, old.Usage), !within(p.ExtendedUsage, old.ExtendedUsage), len(p.ExtendedUsage) == 0 && len(old.ExtendedUsage) > 0: // an empty list allows any usage
		return true
	case !within(p.Keys, old.Keys), p.MaxValidity > old.MaxValidity, p.DefaultValidity > old.DefaultValidity, p.Backdate > old.Backdate:
		return true
	case p.CommonName != old.CommonName, p.NoRevocation != old.NoRevocation, p.OCSPNoCheck != old.OCSPNoCheck, old.Stored() && !p.Stored():
		return true
	case p.widensContent(old), p.allowsOlderKeys(old):
		return true
	case p.NamesOptional && !old.NamesOptional, len(p.Names) != len(old.Names): // the first matching rule is used, so without it the next one applies
		return true
	}
	return !slices.EqualFunc(p.Names, old.Names, func(now, before NameRule) bool { return !now.widens(&before) })
}

func (r *NameRule) widens(old *NameRule) bool {
	return r.Requester != old.Requester || !within(r.DNS, old.DNS) || !within(r.IPs, old.IPs) || !within(r.URIs, old.URIs) || !within(r.Emails, old.Emails) ||
		!within(r.Subject, old.Subject) || !within(r.UPNs, old.UPNs) || !within(r.Policies, old.Policies) || !within(r.Extensions, old.Extensions) ||
		r.Variables != old.Variables && r.HasBraces()
}
