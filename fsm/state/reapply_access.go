package state

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func incompleteRecord() Outcome {
	return needsReview("an older release wrote this evidence, which does not say everything that changed")
}

func notFullyReapplied() Outcome {
	return needsReview("the change could not be reapplied in full: repeat it")
}

func (x *tx) reapplyToPrincipal(w *lifecycle.Withdrawal) Outcome {
	p := get[lifecycle.Principal](x.hot, TablePrincipals, w.Name)
	switch {
	case p == nil || w.CreatedAt != 0 && w.CreatedAt != p.Created.At:
		return unknownSubject()
	case p.RevokedAt != 0:
		return unchanged()
	case w.Kind == lifecycle.PrincipalRevoked:
		return x.revokeOrRestrict(p)
	case w.Remaining == nil:
		return incompleteRecord()
	case w.Partial:
		limit := principalAccess(p)
		limit.Grants = w.Remaining.Grants
		if x.narrowPrincipal(p, *limit, w.Kind).OK() {
			return appliedWithCaveat("its roles are restricted again, but evidence from an older release does not say whether it also lost credentials")
		}
		return incompleteRecord()
	}
	o := x.narrowPrincipal(p, *w.Remaining, w.Kind)
	rules, now := w.Remaining.Identities, x.principal(p.Name).Identities
	if o.OK() && lifecycle.IdentitiesLost(p.Identities, now) && lifecycle.IdentitiesLost(rules, now) {
		return appliedWithCaveat("a JWT rule is removed again, but its replacement is missing: add it with chancery principal grant " + p.Name + " --jwt IDENTITY")
	}
	return o
}

// revokeOrRestrict revokes a principal. One that the cluster depends on loses its API tokens and
// all other roles instead.
func (x *tx) revokeOrRestrict(p *lifecycle.Principal) Outcome {
	revoke := &command.RevokePrincipal{Name: p.Name}
	o := x.checkRevocationRules(revoke)
	if x.lastSigningAdmin(p) {
		o = needsReview("this is the last admin who can sign changes")
	} else if x.lastAdminWithLogin(p) && !x.lastAdmin(p.Name) { // the handler refuses the last admin
		o = needsReview("this is the last admin who can log in")
	}
	if o.OK() {
		o = x.run(revoke)
	}
	if o.OK() {
		return o
	}
	for _, t := range list[lifecycle.Token](x.freeze(), TableTokens, "") {
		if t.Principal == p.Name && t.RevokedAt == 0 {
			x.revokeToken(&command.RevokeToken{ID: t.ID})
		}
	}
	limit := principalAccess(p)
	limit.Grants = nil
	x.narrowPrincipal(p, *limit, lifecycle.PrincipalRevoked)
	return needsReview("%s; its tokens are revoked; of its roles it keeps %v", o.Detail, x.principal(p.Name).Grants)
}

// narrowPrincipal removes the roles and credentials that limit lacks, except those without which
// no admin could confirm the recovery. cause is PrincipalNarrowed or PrincipalRevoked.
func (x *tx) narrowPrincipal(p *lifecycle.Principal, limit lifecycle.Remaining, cause lifecycle.WithdrawalKind) Outcome {
	if !principalExceeds(p, &limit) {
		return unchanged()
	}
	keep := limit
	if x.lastAdmin(p.Name) {
		keep.Grants = slices.Concat(keep.Grants, grantsOf(lifecycle.Admin, p.Grants))
		if len(lifecycle.Intersect(p.Certs, keep.Certs)) == 0 {
			keep.Certs = p.Certs
		}
	}
	lastLogin := x.lastAdminWithLogin(p) && p.CanSignChanges() // it has keys to keep
	if x.lastSigningAdmin(p) || lastLogin {
		keep.Grants = slices.Concat(keep.Grants, grantsOf(lifecycle.Admin, p.Grants))
		usable := x.withoutBlockedKeys(p)
		if len(lifecycle.Intersect(usable.SSHKeys, keep.SSHKeys))+len(lifecycle.Intersect(usable.Certs, keep.Certs)) == 0 {
			keep.SSHKeys, keep.Certs = p.SSHKeys, p.Certs
		}
	}
	if !x.checkRevocationRules(&command.RevokePrincipal{Name: p.Name}).OK() {
		keep.Grants = slices.Concat(keep.Grants, grantsOf(lifecycle.Approver, p.Grants))
		if len(lifecycle.Intersect(p.SSHKeys, keep.SSHKeys)) == 0 {
			keep.SSHKeys = p.SSHKeys
		}
	}
	// The recovery's own entries share its timestamp. They are planned before Held is decided, so
	// their outcome must not depend on Held.
	if r := x.Cluster().Recovery; r != nil && (r.Held || x.head.At <= r.Began.At) {
		signer := sha256.Sum256(r.SPKI)
		keep.Certs = slices.Concat(keep.Certs, []string{hex.EncodeToString(signer[:])})
		// The other admins' keys may be lost. A revoked signer's key may be stolen, however.
		if p.Name == r.Began.By && cause == lifecycle.PrincipalNarrowed && x.Cluster().Format >= command.Format10 {
			keep.Grants = slices.Concat(keep.Grants, grantsOf(lifecycle.Admin, p.Grants))
		}
	}
	if x.lastAdmin(p.Name) || x.lastSigningAdmin(p) || lastLogin || len(lifecycle.Intersect(p.Certs, keep.Certs)) > 0 {
		keep.SSOOnly = false
	}
	grants := lifecycle.IntersectFunc(p.Grants, keep.Grants, lifecycle.Grant.Covers)
	widens := x.requiresSignatures() && x.mayReachLaterRule(p.Grants, grants)
	if widens {
		grants = slices.DeleteFunc(slices.Clone(grants), func(g lifecycle.Grant) bool { return g.Role == lifecycle.Signer })
	}
	if principalExceeds(p, &keep) {
		o := x.writePrincipal(command.PrincipalRecord{Name: p.Name, Kind: p.Kind, SSOOnly: p.SSOOnly || keep.SSOOnly,
			Grants:     grants,
			SSHKeys:    lifecycle.Intersect(p.SSHKeys, keep.SSHKeys),
			Certs:      lifecycle.Intersect(p.Certs, keep.Certs),
			Identities: lifecycle.IntersectFunc(p.Identities, keep.Identities, lifecycle.Identity.Same)})
		if !o.OK() {
			return needsReview("%s", o.Detail)
		}
	}
	if widens {
		return needsReview("the principal also lost its signer roles, because another rule of a profile now applies to it: review the profiles, then grant the roles again")
	}
	if principalExceeds(x.principal(p.Name), &limit) {
		return needsReview("the principal keeps a removed role or credential that is needed to administer the cluster: replace it, then remove it again")
	}
	return Outcome{}
}

// lastSigningAdmin reports whether signed_changes=required would lock out every admin without p.
func (x *tx) lastSigningAdmin(p *lifecycle.Principal) bool {
	return x.requiresSignatures() && x.isUsableSigningAdmin(p) &&
		!slices.ContainsFunc(x.view().Principals(), func(other *lifecycle.Principal) bool { return other.Name != p.Name && x.isUsableSigningAdmin(other) })
}

func (x *tx) reapplyToToken(w *lifecycle.Withdrawal) Outcome {
	old := get[lifecycle.Token](x.hot, TableTokens, w.Name)
	switch {
	case old == nil:
		return unknownSubject()
	case old.RevokedAt != 0:
		return unchanged()
	case w.Kind != lifecycle.AuthorizationDeactivated:
		// A rekeyed account is revoked too, because installing its new key would grant access.
		return x.run(&command.RevokeToken{ID: old.ID})
	case old.Account == nil:
		return unchanged()
	}
	o := unchanged()
	for _, a := range w.Deactivated {
		if slices.ContainsFunc(old.Account.Authorizations, func(known lifecycle.Authorization) bool { return sameEncoding(known, a) }) {
			continue
		}
		x.clock, a.At, a.Status = a.At, 0, lifecycle.NameGivenUp // a record must never validate a name
		if o = x.run(&command.RecordAuthorization{Account: old.ID, Result: a}); !o.OK() {
			break
		}
	}
	return o
}

func (x *tx) reapplyToConsumer(w *lifecycle.Withdrawal) Outcome {
	old := x.Consumer(w.Name)
	switch {
	case old == nil:
		return unknownSubject()
	case len(old.EnrolHash) == 0:
		return unchanged()
	}
	c := *old
	c.EnrolHash, c.EnrolExpiresAt, c.EnrolledAt = nil, 0, x.now()
	put(x, TableConsumers, c.Name, &c)
	return Outcome{}
}

func (x *tx) reapplyToProposal(w *lifecycle.Withdrawal) Outcome {
	p := x.Proposal(w.Name)
	switch {
	case p == nil:
		return unknownSubject()
	case p.Status == lifecycle.ProposalExecuted:
		return needsReview("the proposal was canceled, but here it has been executed")
	case p.Status.Ended():
		return unchanged()
	}
	x.endProposal(p, lifecycle.ProposalRejected, "reapplied from evidence")
	return Outcome{}
}

func (x *tx) reapplyToProvider(w *lifecycle.Withdrawal) Outcome {
	old := x.IDP(w.Name)
	switch {
	case old == nil:
		return unknownSubject()
	case w.Kind == lifecycle.ProviderRemoved:
		return x.run(&command.RemoveIDP{Name: old.Name})
	case w.Remaining == nil || w.Remaining.Provider == nil:
		return incompleteRecord()
	}
	limit, o := w.Remaining.Provider, unchanged()
	if lifecycle.KeysLost(old.PublicKeys(), limit.Keys) {
		keys := lifecycle.IntersectFunc(old.Keys, limit.Keys, lifecycle.IDPKey.Same)
		if len(keys) == 0 {
			keys = lifecycle.EmptyIDPKeys()
		}
		o = x.run(&command.AddIDP{Replace: true, Name: old.Name, Issuer: old.Issuer, Audience: old.Audience, Source: old.Source, CA: old.CA, Keys: keys, SSO: old.SSO})
	}
	if !sameProviderSettings(old, limit) || !old.Fetched() && x.IDP(w.Name).PublicKeys() == nil {
		return notFullyReapplied()
	}
	return o
}

func (x *tx) reapplyToProfile(w *lifecycle.Withdrawal) Outcome {
	old := x.Profile(w.Name)
	switch {
	case old == nil:
		return unknownSubject()
	case w.Kind == lifecycle.ProfileDropped:
		// Dropping the row could expose a wider built-in profile, which this package cannot see.
		return needsReview("the profile was deleted: delete it again")
	case w.Remaining == nil || w.Remaining.Profile == nil:
		return incompleteRecord()
	case !old.Exceeds(w.Remaining.Profile):
		return unchanged()
	}
	limit := w.Remaining.Profile
	terms := x.IntersectProfile(&old.ProfileTerms, limit)
	caveat := ProfileCaveat(&terms, limit)
	if sameEncoding(terms, old.ProfileTerms) {
		if caveat == "" {
			return unchanged()
		}
		return needsReview("%s", caveat)
	}
	if o := x.run(&command.SetProfile{Name: old.Name, Terms: terms}); !o.OK() || caveat == "" {
		return o
	}
	return appliedWithCaveat(caveat)
}

// IntersectProfile narrows a profile towards limit. Under signed_changes=required it disables the
// profile rather than add a forced command, which SSH servers would run with each user's access.
func (r rows) IntersectProfile(old, limit *lifecycle.ProfileTerms) lifecycle.ProfileTerms {
	terms := old.Intersect(limit)
	if r.requiresSignatures() && terms.Options().ForceCommand != old.Options().ForceCommand {
		return old.Disable()
	}
	if r.distrustsRecords() && missing(r.requiredVariables(old), r.requiredVariables(&terms)) {
		return old.Disable()
	}
	return terms
}

// requiredVariables returns the patterns with variables that a profile expands for every certificate.
// A requester who lacks a value is refused, so removing such a pattern admits more requesters.
func (r rows) requiredVariables(p *lifecycle.ProfileTerms) []string {
	patterns := slices.Concat(p.Subject, p.URIs, p.UPNs, p.ExtendedUsage)
	if p.CA != nil {
		patterns = slices.Concat(patterns, p.CA.Names.PermittedDNS, p.CA.Names.PermittedURIs)
	}
	for _, e := range p.Extensions {
		if e.HasVariables() && r.Cluster().Format >= command.Format10 {
			patterns = append(patterns, e.Text)
		}
	}
	return slices.DeleteFunc(patterns, func(pattern string) bool { return !strings.Contains(pattern, "{") })
}

// ProfileCaveat tells an admin how terms, an intersection with limit, fall short of limit. It
// returns "" if they reproduce it.
func ProfileCaveat(terms, limit *lifecycle.ProfileTerms) string {
	switch {
	case terms.Disabled():
		return "the change conflicts with the restored profile, so the profile issues nothing until you set it again"
	case len(terms.Names) == 0 && len(limit.Names) > 0:
		return "the changed rules conflict with the restored ones, so the profile has no rules until you set it again"
	case limit.Exceeds(terms):
		return "the profile lacks what the change added, so it refuses the affected requests until you set it again"
	}
	return ""
}

func (x *tx) reapplyToPolicy(w *lifecycle.Withdrawal) Outcome {
	k := x.Key(w.Key)
	switch {
	case k == nil:
		return unknownSubject()
	case w.Remaining == nil || w.Remaining.Policy == nil:
		return incompleteRecord()
	}
	limit, digestsNarrowed := *w.Remaining.Policy, false
	if k.Alg.SignsMessages() && x.Cluster().Format >= command.Format6 {
		digestsNarrowed = x.narrowDigests(*k, limit)
		limit.Hashes = nil // the key signs no digests now, so its policy cannot list hashes
	}
	if !digestsNarrowed && !x.policyExceeds(k, &k.Policy, &limit) {
		return unchanged()
	}
	current := x.comparablePolicy(k, k.Policy)
	policy := current.Intersect(x.comparablePolicy(k, limit))
	switch {
	case policy.MaxTTL == unlimitedTTL:
		policy.MaxTTL = 0
	case current.MaxTTL == unlimitedTTL && policy.VerifyWindow > 0:
		policy.MaxTTL = min(policy.MaxTTL, policy.VerifyWindow) // a longer one would make the policy invalid
	}
	if x.requiresSignatures() {
		policy.Issuer = k.Policy.Issuer // OIDC discovery would list the key for the verifiers of that issuer
	}
	if digestsNarrowed || x.comparablePolicy(k, policy).Narrows(current) {
		if o := x.run(&command.SetPolicy{Key: k.ID, Policy: policy}); !o.OK() {
			return o
		}
	}
	if x.policyExceeds(k, &policy, &limit) {
		return notFullyReapplied()
	}
	return Outcome{}
}

func (x *tx) reapplyToIssuer(w *lifecycle.Withdrawal) Outcome {
	old := x.Issuer(w.Key)
	switch {
	case old == nil:
		return unknownSubject()
	case w.Remaining == nil || w.Remaining.Issuer == nil:
		return incompleteRecord()
	case !issuerExceeds(&old.IssuerTerms, w.Remaining.Issuer):
		return unchanged()
	}
	terms := old.Intersect(w.Remaining.Issuer)
	narrowed := x.Cluster().Format >= command.Format7 && x.narrowCALimits(old.Name, &terms, w.Remaining.Issuer)
	if o := x.run(&command.SetIssuer{Issuer: old.Name, Terms: terms}); !o.OK() {
		return o
	}
	if issuerExceeds(&terms, w.Remaining.Issuer) {
		return notFullyReapplied()
	}
	if narrowed && !x.EnforcesLimitSettings() {
		return appliedWithCaveat("the issuer's limits are set again, but take effect only with its next CA certificate")
	}
	return Outcome{}
}

// narrowCALimits gives t each limit of a CA certificate that is narrower in limit, and reports whether
// t changed. The record may be forged, so a list that allows anything new is ignored.
func (x *tx) narrowCALimits(issuer lifecycle.KeyID, t, limit *lifecycle.IssuerTerms) bool {
	before := *t
	permit := func(list *[]string, narrow []string, covers func(wide, narrow string) bool) {
		exceeds := func(n string) bool {
			return !slices.ContainsFunc(*list, func(w string) bool { return w == n || covers(w, n) })
		}
		if len(narrow) > 0 && (len(*list) == 0 || !slices.ContainsFunc(narrow, exceeds)) {
			*list = narrow
		}
	}
	exclude := func(list *[]string, more []string) {
		if !missing(*list, more) {
			*list = more
		}
	}
	onlyItself := func(_, _ string) bool { return false }
	subdomain := func(w, n string) bool { return strings.HasSuffix(n, "."+strings.TrimPrefix(w, ".")) }
	belowDot := func(w, n string) bool { return strings.HasPrefix(w, ".") && strings.HasSuffix(n, w) }
	n, l := &t.Names, &limit.Names
	permit(&n.PermittedDNS, l.PermittedDNS, subdomain)
	permit(&n.PermittedIPs, l.PermittedIPs, onlyItself)
	permit(&n.PermittedEmails, l.PermittedEmails, belowDot)
	permit(&n.PermittedURIs, l.PermittedURIs, belowDot)
	exclude(&n.ExcludedDNS, l.ExcludedDNS)
	exclude(&n.ExcludedIPs, l.ExcludedIPs)
	exclude(&n.ExcludedEmails, l.ExcludedEmails)
	exclude(&n.ExcludedURIs, l.ExcludedURIs)
	if x.mayReapplyPurposes(x.Issuer(issuer), limit.ExtendedUsage) {
		permit(&t.ExtendedUsage, limit.ExtendedUsage, onlyItself)
	}
	if limit.PathLen > x.deepest(issuer) {
		t.PathLen = min(t.PathLen, limit.PathLen)
	}
	return !sameEncoding(before, *t)
}

// namedCAPurposes are the purposes that a record may give to an unrestricted CA. Apply depends on the
// list, so a new name needs a new format.
var namedCAPurposes = []string{"serverAuth", "clientAuth", "codeSigning", "emailProtection", "timeStamping"}

// mayReapplyPurposes reports whether it is safe to compare a record's purposes with an issuer's own.
func (x *tx) mayReapplyPurposes(is *lifecycle.Issuer, purposes []string) bool {
	// A CA with the purpose OCSPSigning could sign OCSP responses for its parent.
	if len(lifecycle.Intersect(purposes, []string{"OCSPSigning", "1.3.6.1.5.5.7.3.9"})) > 0 {
		return false
	}
	if len(is.ExtendedUsage) > 0 || !x.distrustsRecords() {
		return true
	}
	// After a move, an empty list stands for the purposes of the external certificate.
	inherits := is.Kind == lifecycle.ExternalIssuer || len(is.ExternalCerts) > 0
	return !inherits && !missing(purposes, namedCAPurposes)
}

// reviewCluster reports changes that cannot be reapplied without trusting a new approver or secret.
func (x *tx) reviewCluster(w *lifecycle.Withdrawal) Outcome {
	switch c := x.Cluster(); {
	case w.Kind == lifecycle.ACMESecretRevoked && c.ACMESecret != nil:
		if c.ACMESecret.Newest.Rotated.At > w.At && len(c.ACMESecret.Former) == 0 {
			return unchanged() // only a later secret is accepted
		}
		return needsReview("the ACME secret was revoked: rotate it again")
	case x.LosesSignedChanges(w):
		return needsReview("signed_changes was set to required, and is optional again")
	case w.Kind == lifecycle.ApprovalsChanged && (w.Remaining == nil || !sameApprovals(c.Settings.Approvals, w.Remaining.Approvals)):
		return needsReview("the cluster's approval rules were changed: repeat the change")
	}
	return unchanged()
}

// LosesSignedChanges reports whether w records a switch to signed_changes=required that the state
// lacks. Only an admin can restore it, because the switch trusts the state as it is.
func (r rows) LosesSignedChanges(w *lifecycle.Withdrawal) bool {
	return w.Kind == lifecycle.ApprovalsChanged && w.Remaining != nil && w.Remaining.SignedChanges && !r.requiresSignatures()
}
