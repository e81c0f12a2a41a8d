package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Up to format 7, Apply followed only some of the links between CAs. These functions retain its
// outcomes for those formats, and must not change. Other code uses cagraph.go.

// maxChain stops the walk up a chain whose rows form a loop.
const maxChain = 8

func (r rows) distrustedAtInFormat7(ca *lifecycle.CACert) lifecycle.Instant {
	if compromise := r.compromiseInRows(ca); compromise != nil {
		return compromise.At
	}
	if ca.Revocation != nil {
		return ca.Revocation.At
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

func (r rows) revokedInFormat7(ca *lifecycle.CACert) *RevokedCA {
	for n := 0; ca != nil && n < maxChain; n++ {
		if at := r.distrustedAtInFormat7(ca); at != 0 {
			return &RevokedCA{CA: ca, At: at}
		}
		switch {
		case ca.ParentKID == ca.KID:
			return nil
		case ca.Anchor != nil && ca.Anchor.Revocation != nil:
			return revokedAtAnchor(ca)
		case ca.Anchor != nil:
			ca = r.anchorSigner(ca.Anchor)
		default:
			ca = r.caCertByKID(ca.ParentKID)
		}
	}
	return nil
}

// anchorSigner returns the cluster's nearest CA above an external issuer, or nil. It skips CAs that were
// only destroyed, because no CRL shows that, and their keys may still be in use outside the cluster.
func (r rows) anchorSigner(anchor *lifecycle.Anchor) *lifecycle.CACert {
	ca := r.caCertByKID(anchor.SignerKID)
	for n := 0; ca != nil && n < maxChain && r.isOnlyDestroyed(ca); n++ {
		switch {
		case ca.ParentKID == ca.KID:
			return nil
		case ca.Anchor != nil:
			ca = r.caCertByKID(ca.Anchor.SignerKID)
		default:
			ca = r.caCertByKID(ca.ParentKID)
		}
	}
	return ca
}

func (v *View) chainIssuersInFormat7(name lifecycle.KeyID, now lifecycle.Instant) []lifecycle.KeyID {
	issuers := []lifecycle.KeyID{name}
	add := func(id lifecycle.KeyID) {
		if id != "" && !slices.Contains(issuers, id) {
			issuers = append(issuers, id)
		}
	}
	for n := 0; n < len(issuers); n++ {
		for _, ca := range v.CACerts(issuers[n]) {
			if now > ca.NotAfter {
				continue
			}
			if parent := v.CACertByKID(ca.ParentKID); parent != nil {
				add(parent.Issuer)
			}
			add(ca.CrossSigner)
			for _, id := range v.Issuer(ca.Issuer).FormerParents {
				add(id)
			}
		}
	}
	return issuers
}

func (r rows) parentsInFormat7(key lifecycle.KeyID) []lifecycle.KeyID {
	is := r.Issuer(key)
	if is == nil {
		return nil
	}
	parents := slices.Concat(is.FormerParents, []lifecycle.KeyID{is.Parent})
	for _, ca := range list[lifecycle.CACert](r.hot, TableCACerts, string(key)+"\x00") {
		parents = append(parents, ca.CrossSigner)
		if is.Parent == "" && ca.ParentKID != "" {
			if ver := r.VersionByKID(ca.ParentKID); ver != nil {
				parents = append(parents, ver.Key)
			}
		}
		if ca.Anchor != nil {
			if ver := r.VersionByKID(ca.Anchor.SignerKID); ver != nil {
				parents = append(parents, ver.Key)
			}
		}
	}
	return slices.DeleteFunc(parents, func(k lifecycle.KeyID) bool { return k == "" })
}
