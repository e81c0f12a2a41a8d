package state

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A RevokedCA is a CA certificate below which verifiers accept nothing.
type RevokedCA struct {
	CA *lifecycle.CACert
	At lifecycle.Instant

	Withdrawn bool // CA is a root that was not revoked, but has left the trust set
}

// CACompromise returns why nothing that a CA key has signed can be trusted, or nil: the key or a
// certificate in use for it was revoked as compromised. It ignores the CAs above; see RevokedInChain.
func (r rows) CACompromise(ca *lifecycle.CACert) *lifecycle.CertRevocation {
	row := ca
	if ca.Revocation != nil && r.hasUnlistedFormerLink(ca) && r.CurrentLink(ca).Own().Revocation == nil {
		// The row has the revocation of an outside CA above it, which an earlier chain does not contain.
		row = new(*ca)
		row.Revocation = nil
	}
	if compromise := r.compromiseInRows(row); compromise != nil {
		return compromise
	}
	if ca.Cross != nil && reportsCompromise(ca.Cross.Revocation) {
		return ca.Cross.Revocation
	}
	if ca.Anchor != nil && reportsCompromise(ca.Anchor.Revocation) {
		return r.CurrentLink(ca).Compromise()
	}
	return nil
}

// hasUnlistedFormerLink reports whether ca has a former imported chain that no imported CRL revokes.
func (r rows) hasUnlistedFormerLink(ca *lifecycle.CACert) bool {
	return slices.ContainsFunc(ca.Replaced, func(old lifecycle.ReplacedCACert) bool {
		link := newLink(LinkFormer, ca, slices.Concat([][]byte{old.DER}, old.Above), nil)
		r.applyParentCRLs(&link)
		return !link.Revoked()
	})
}

// compromiseInRows looks only at the revocations of ca's own row, its version and its key pair.
func (r rows) compromiseInRows(ca *lifecycle.CACert) *lifecycle.CertRevocation {
	if ca.Revocation != nil && ca.Revocation.Reason.IsCompromise() {
		return ca.Revocation
	}
	var of []*lifecycle.Revocation // their revocation may be in the state before that of the CA certificate
	if ver := r.Version(ca.Issuer, ca.Version); ver != nil {
		of = append(of, ver.Revocation)
	}
	if i := r.Instance(ca.Issuer, ca.Version, r.caNode(ca.Issuer, ca.Version, ca.Node)); i != nil {
		of = append(of, i.Revocation)
	}
	for _, rev := range of {
		if rev != nil && rev.Reason.IsCompromise() {
			return &lifecycle.CertRevocation{Reason: rev.Reason, At: rev.At, By: rev.By, Comment: rev.Comment, Index: rev.Index}
		}
	}
	return nil
}

// CAKeyDistrustedAt returns when a CA key was compromised, distrusted or destroyed, or 0. That
// concerns every certificate of the key.
func (r rows) CAKeyDistrustedAt(ca *lifecycle.CACert) lifecycle.Instant {
	if compromise := r.CACompromise(ca); compromise != nil {
		return compromise.At
	}
	if i := r.Instance(ca.Issuer, ca.Version, ca.Node); i != nil && i.Condition == lifecycle.InstanceBad && i.Revocation != nil {
		return i.Revocation.At
	}
	switch v := r.Version(ca.Issuer, ca.Version); {
	case v == nil || !v.Distrusts():
		return 0
	case v.Revocation != nil:
		return v.Revocation.At
	default:
		return v.SinceAt
	}
}

// CAKeyRevoked reports whether a CA key was compromised or distrusted, and not merely destroyed.
func (r rows) CAKeyRevoked(ca *lifecycle.CACert) bool {
	if v := r.Version(ca.Issuer, ca.Version); v != nil && v.State == lifecycle.Destroyed {
		return v.Distrusted || r.CACompromise(ca) != nil
	}
	return r.CAKeyDistrustedAt(ca) != 0
}

// CADistrustedAt returns when a CA's current certificate was revoked or put on hold, or its key was
// distrusted. It returns 0 if neither happened, and ignores the CAs above.
func (r rows) CADistrustedAt(ca *lifecycle.CACert) lifecycle.Instant {
	if ca.Revocation != nil && r.CACompromise(ca) == nil {
		return ca.Revocation.At
	}
	return r.CAKeyDistrustedAt(ca)
}

// RevokedInChain returns the nearest revoked CA in the current chain of ca, or nil if there is none
// or ca is nil. A revoked CA outside the cluster is reported as the revocation of the row below it.
func (r rows) RevokedInChain(ca *lifecycle.CACert) *RevokedCA {
	for _, ca := range r.CAChain(ca) {
		if at := r.CADistrustedAt(ca); at != 0 {
			return &RevokedCA{CA: ca, At: at}
		}
		if isListed(ca) {
			return revokedAtAnchor(ca)
		}
	}
	return nil
}

func revokedAtAnchor(ca *lifecycle.CACert) *RevokedCA {
	row := *ca
	row.Revocation = ca.Anchor.Revocation
	return &RevokedCA{CA: &row, At: row.Revocation.At}
}

// enforcedRevocation is RevokedInChain for the rules of Apply.
func (x *tx) enforcedRevocation(ca *lifecycle.CACert) *RevokedCA {
	if x.Cluster().Format < command.Format8 {
		return x.revokedInFormat7(ca)
	}
	return x.RevokedInChain(ca)
}

// WithdrawnRoot returns the root of ca's current chain if it has left the trust set, and no
// cross-certificate leads to another root. Otherwise it returns nil.
func (r rows) WithdrawnRoot(ca *lifecycle.CACert, now lifecycle.Instant) *RevokedCA {
	for _, root := range r.CAChain(ca) {
		if !root.IsRoot() {
			continue
		}
		if v := r.Version(root.Issuer, root.Version); v.Withdrawn && r.CrossCertificate(root, now) == nil {
			return &RevokedCA{CA: root, At: cmp.Or(v.LeftTrustSetAt(), v.SinceAt), Withdrawn: true}
		}
	}
	return nil
}

// ParentCARevoked reports whether a CA above ca was revoked, or its parent is a withdrawn root. Apply
// then accepts another certificate for ca, even one that does not expire later.
func (v *View) ParentCARevoked(ca *lifecycle.CACert) bool {
	above := v.CACertByKID(ca.ParentKID)
	if above == nil || above.KID == ca.KID {
		return false
	}
	switch format := v.Cluster().Format; {
	case format < command.Format7:
		ver := v.Version(above.Issuer, above.Version)
		return above.Revocation != nil || ver == nil || ver.Distrusts()
	case above.IsRoot() && !v.CATrusted(above, above.NotBefore):
		return true
	case format < command.Format8:
		return v.revokedInFormat7(above) != nil
	}
	return v.RevokedInChain(above) != nil
}

// stopsCA reports whether a change of a CA's row, either of which may be nil, revokes its chain.
func (x *tx) stopsCA(old, now *lifecycle.CACert) bool {
	switch {
	case old == nil || now == nil:
		return false
	case !isListed(old) && isListed(now):
		return true
	}
	return x.Cluster().Format >= command.Format8 && x.CADistrustedAt(old) == 0 && x.CADistrustedAt(now) != 0
}

// mayOutliveRevocation reports whether verifiers may accept a CA through an earlier certificate, although
// its current one is revoked. It overestimates, because hot rows lack the revocations of the others.
func (r rows) mayOutliveRevocation(ca *lifecycle.CACert) bool {
	if r.Cluster().Format < command.Format8 || r.CAKeyDistrustedAt(ca) != 0 {
		return false
	}
	return len(ca.FormerBindings) > 0 || len(r.importedLinks(ca)) > 0
}

// fenceTimestamps opens a fence if the entry revoked a CA certificate and a key signs timestamps. Apply
// does not see timestamps, so only the signing node can withhold them.
func (x *tx) fenceTimestamps() {
	for i := range x.writes {
		old, now := hotChange[lifecycle.CACert](&x.writes[i])
		if !x.stopsCA(old, now) {
			continue
		}
		signsTimestamps := func(k *lifecycle.Key) bool { return k.Purpose == lifecycle.ForTimestamp }
		if x.Cluster().Format >= command.Format7 && x.touch(TableFences, fenceKey(fenceOpen, x.index)) == nil &&
			slices.ContainsFunc(list[lifecycle.Key](x.freeze(), TableKeys, ""), signsTimestamps) {
			x.openFence(EventCertRevoked, now.Issuer, nil, "")
		}
		return
	}
}
