package state

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A CA outside the cluster, such as the kit's root, has no row on which to grant a role. The admins
// of all keys own it: only they change what it certifies, or who can obtain a key below it. The
// state cannot tell the kit's root from other external CAs, so this applies to all of them.

// BelowExternalRoot reports whether a CA outside the cluster certifies an issuer, directly or through
// its parents. Former parents count, because the certificates that they issued are still valid.
func (r rows) BelowExternalRoot(issuer lifecycle.KeyID) bool {
	return slices.ContainsFunc(reachable(issuer, r.assignedParents), r.isExternalIssuer)
}

// keyBelowExternalRoot is BelowExternalRoot for an issuer's key, or a key that an issuer certifies.
func (r rows) keyBelowExternalRoot(key lifecycle.KeyID) bool {
	k := r.Key(key)
	return k != nil && (r.BelowExternalRoot(key) || r.BelowExternalRoot(k.Issuer))
}

// undoesRootCustody reports whether retiring only version n of a key below an external root would
// undo that version's change of custody. Without another version in use, no earlier escrow key
// returns, so a team can always revoke its whole key.
func (r rows) undoesRootCustody(key lifecycle.KeyID, n uint64) bool {
	v := r.Version(key, n)
	return v != nil && changesCustody(v) && awaitsActivation(v) && r.otherSigns(v) && r.keyBelowExternalRoot(key)
}

// revocationUndoesRootCustody is undoesRootCustody for a revocation.
func (r rows) revocationUndoesRootCustody(c *command.Revoke) bool {
	if c.Node != "" || c.Reason == lifecycle.CertificateHold {
		return false
	}
	sparesOneInUse := slices.ContainsFunc(r.Versions(c.Key), func(v *lifecycle.Version) bool { return signsOrWill(v) && !slices.Contains(c.Versions, v.Number) })
	return sparesOneInUse && slices.ContainsFunc(c.Versions, func(n uint64) bool { return r.undoesRootCustody(c.Key, n) })
}

// SkipsRootCustodyChange reports whether the next version of a key below an external root would get the
// holders or the escrow key that its newest version was to replace. It does not matter why that change is
// not in effect, because a team can make a rotation fail.
func (r rows) SkipsRootCustodyChange(key lifecycle.KeyID) bool {
	if !r.keyBelowExternalRoot(key) {
		return false
	}
	k := r.Key(key)
	v := r.Version(key, k.Newest)
	if v == nil || v.ActivatedAt != 0 || !changesCustody(v) {
		return false
	}
	next, previous := r.KeyForReplacement(k).Sharing, v.Shared.PreviousSharing
	return next == nil || !bytes.Equal(next.EscrowKey, v.Shared.EscrowKey) || previous != nil && sameEncoding(*next, *previous)
}

// changesCustody reports whether a version has other holders or another escrow key than its key had.
func changesCustody(v *lifecycle.Version) bool {
	s := v.Shared
	return s != nil && s.PreviousCustody != "" && (s.PreviousSharing == nil || !sameEncoding(*s.PreviousSharing, s.Sharing))
}

func (r rows) isExternalIssuer(name lifecycle.KeyID) bool {
	is := r.Issuer(name)
	return is != nil && is.Kind == lifecycle.ExternalIssuer
}

// externalRootDenial explains why p may not make a change that only the owner of an external root
// may make, or returns "".
func (r rows) externalRootDenial(p *lifecycle.Principal, body command.Body) string {
	return rootOwnerDenial(p, declared(body).needsRootOwner(r, body))
}

// KeyMaterialDenial explains why p may not export the escrow copy of a key, or choose its key pairs,
// whatever roles p has on that key. It returns "" unless the key is below an external root.
func (r rows) KeyMaterialDenial(p *lifecycle.Principal, key lifecycle.KeyID) string {
	return rootOwnerDenial(p, r.keyBelowExternalRoot(key))
}

// SubordinateCADenial explains why p, who has cert.issue_ca on an issuer, may not use it to certify
// a CA key outside the cluster, or returns "".
func (r rows) SubordinateCADenial(p *lifecycle.Principal, issuer lifecycle.KeyID) string {
	return rootOwnerDenial(p, r.BelowExternalRoot(issuer))
}

func rootOwnerDenial(p *lifecycle.Principal, applies bool) string {
	if !applies || p != nil && administers(p.Grants) {
		return ""
	}
	return "only an admin of all keys can change what an offline or external root certifies, or who can obtain a key below it: ask one to run this command"
}

// InTeamHierarchy reports whether an issuer is, or is below, a CA that was created by a principal who
// is not an admin of all keys. Such a principal can give a root any subject.
func (r rows) InTeamHierarchy(issuer lifecycle.KeyID) bool {
	top := r.topIssuer(issuer)
	if top == nil {
		return false
	}
	creator := get[lifecycle.Principal](r.hot, TablePrincipals, top.Created.By)
	return creator != nil && !administers(creator.Grants)
}
