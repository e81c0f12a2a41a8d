package consumer

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TrustStore is what an X.509 verifier has loaded. CAs are identified by their thumbprints.
type TrustStore struct {
	Roots []string
	CRLs  map[string]uint64 // the CRL number of each CA
}

// chainCheck decides which CAs a verifier with a TrustStore accepts. If in doubt, it accepts.
type chainCheck struct {
	TrustStore
	view       *state.View
	parentCRLs []*lifecycle.ParentCRL
	now        lifecycle.Instant
	previous   *lifecycle.VerifierReport // of the same machine; may be nil
	decided    map[string]bool
}

// list returns which revocations the verifier's CRL of a CA contains, or nil if it has none.
func (c *chainCheck) list(kid string) *lifecycle.LoadedList {
	number, loaded := c.CRLs[kid]
	if !loaded {
		return nil
	}
	l := &lifecycle.LoadedList{KID: kid, Number: number}
	row := c.view.CRLState(kid, 0)
	if row == nil || number > row.Number { // this cluster has no record of signing it
		return l
	}
	known := append([]lifecycle.EarlierCRL{{Number: row.Number, AtIndex: row.AtIndex}}, row.Earlier...)
	if old := c.previous.List(kid); old != nil {
		known = append(known, lifecycle.EarlierCRL{Number: old.Number, AtIndex: old.Index})
	}
	for _, crl := range known {
		if crl.Number <= number {
			l.Index = max(l.Index, crl.AtIndex)
		}
	}
	l.Index = min(l.Index, c.view.CertTally(kid).RevokedIndex) // so that a scheduled CRL changes nothing
	return l
}

// accepts reports whether any certificate of a CA key chains to the roots without being revoked.
func (c *chainCheck) accepts(ca *lifecycle.CACert) bool {
	accepted, decided := c.decided[ca.KID]
	if decided {
		return accepted
	}
	state.LinksAbove(ca, func(ca *lifecycle.CACert) (onward []state.CALink) {
		if accepted || slices.Contains(c.Roots, ca.KID) {
			accepted = true
			return nil
		}
		links, err := c.view.CALinks(ca)
		accepted = err != nil
		for _, link := range links {
			switch c.follow(link) {
			case linkAccepted:
				accepted = true
			case linkContinues:
				onward = append(onward, link)
			}
		}
		return onward
	})
	c.decided[ca.KID] = accepted
	return accepted
}

// linkResult is what a verifier makes of one link.
type linkResult uint8

const (
	linkAccepted  linkResult = iota // it leads to one of the verifier's roots, or may
	linkRejected                    // the verifier knows of its revocation, or lacks its root
	linkContinues                   // its signer decides
)

// follow checks the certificates of a link against the verifier's roots and CRLs, from the bottom up.
func (c *chainCheck) follow(link state.CALink) linkResult {
	if link.Kind != state.LinkCurrent && c.now > link.Own().NotAfter {
		return linkRejected
	}
	for n, above := range link.Certs[1:] {
		cert, err := lifecycle.ReadCertificate(link.Certs[n].DER)
		parent, errParent := lifecycle.ReadCertificate(above.DER)
		kid, errKID := publish.Thumbprint(parent.SPKI)
		switch {
		case err != nil || errParent != nil || errKID != nil:
			return linkAccepted
		case link.Certs[n].Revocation != nil && c.listedBy(kid, &parent, &cert):
			return linkRejected
		case slices.Contains(c.Roots, kid):
			return linkAccepted
		}
	}
	switch {
	case link.EndsAtRoot():
		return linkRejected
	case link.Signer == nil: // an incomplete chain may lead to any root
		return linkAccepted
	case c.hasRevocation(link.Signer.KID, link.Top().Revocation):
		return linkRejected
	}
	return linkContinues
}

// hasRevocation reports whether the verifier's CRL of a CA contains r, which may be nil.
func (c *chainCheck) hasRevocation(kid string, r *lifecycle.CertRevocation) bool {
	l := c.list(kid)
	return r != nil && l != nil && l.Index >= r.Index
}

// listedBy reports whether the verifier has the imported CRL of parent, and that revokes cert.
func (c *chainCheck) listedBy(kid string, parent, cert *lifecycle.CertFacts) bool {
	for _, row := range c.parentCRLs {
		if number, loaded := c.CRLs[kid]; !loaded || number != row.Number || !parent.Signed(row.DER) {
			continue
		}
		serial := lifecycle.NewRawSerial(cert.Serial)
		crl, err := lifecycle.ReadCRL(row.DER)
		return err == nil && slices.ContainsFunc(crl.Entries, func(e lifecycle.CRLEntry) bool { return e.Serial == serial })
	}
	return false
}

// report describes the trust store for a consumer of key.
func (c *chainCheck) report(key lifecycle.KeyID) *lifecycle.VerifierReport {
	r := &lifecycle.VerifierReport{Files: lifecycle.CRLFiles, CoversSiblings: true}
	cas := slices.DeleteFunc(relatedCAs(c.view, key), c.hasExpired)
	if len(cas) > lifecycle.MaxReportItems { // old CAs must not displace those of today's revocations
		slices.SortStableFunc(cas, func(a, b *lifecycle.CACert) int { return cmp.Compare(c.trustedUntil(b), c.trustedUntil(a)) })
	}
	for _, ca := range cas {
		// Omitting an item only makes the machine look less safe.
		if l := c.list(ca.KID); l != nil && len(r.Lists) < lifecycle.MaxReportItems {
			r.Lists = append(r.Lists, *l)
		}
		if len(r.RejectedCAs) < lifecycle.MaxReportItems && !c.accepts(ca) {
			r.RejectedCAs = append(r.RejectedCAs, ca.KID)
		}
	}
	rejected := c.rejectedSiblings(key, cas)
	r.RejectedCAs = append(r.RejectedCAs, rejected[:min(len(rejected), lifecycle.MaxReportItems-len(r.RejectedCAs))]...)
	return r
}

// trustedUntil returns when a CA's version was last revoked or unpublished, or now if it is published.
func (c *chainCheck) trustedUntil(ca *lifecycle.CACert) lifecycle.Instant {
	switch v := c.view.Version(ca.Issuer, ca.Version); {
	case v.InTrustSet():
		return c.now
	case v.Revocation != nil:
		return v.Revocation.At
	default:
		return v.LeftTrustSetAt()
	}
}

// rejectedSiblings returns the revoked CAs under the roots of key that the verifier rejects, except the related ones.
func (c *chainCheck) rejectedSiblings(key lifecycle.KeyID, related []*lifecycle.CACert) (kids []string) {
	for _, is := range c.view.Issuers() {
		if slices.ContainsFunc(related, func(ca *lifecycle.CACert) bool { return ca.Issuer == is.Name }) {
			continue
		}
		var revoked []string
		for _, ca := range c.view.CACerts(is.Name) {
			if !c.hasExpired(ca) && c.view.RevokedInChain(ca) != nil {
				revoked = append(revoked, ca.KID)
			}
		}
		// A revocation can cover several key pairs. If one shares a root, the verifier must reject all.
		if len(revoked) > 0 && c.view.SharesRoot(revoked)(key) {
			kids = append(kids, revoked...)
		}
	}
	return slices.DeleteFunc(kids, func(kid string) bool { return c.accepts(c.view.CACertByKID(kid)) })
}

// hasExpired reports whether nothing that a CA has signed can still be verified.
func (c *chainCheck) hasExpired(ca *lifecycle.CACert) bool {
	return c.now > c.view.LastCAExpiry(ca) && !c.view.CertTally(ca.KID).Lasting
}

// kids returns the kids of a trust set whose certificates the verifier can check. It includes those
// that no longer sign, because they may have no CRL to wait for.
func (c *chainCheck) kids(set *publish.TrustSet) (loaded []string) {
	for _, i := range set.Instances {
		ca := c.view.CACertByKID(i.KID)
		if ca != nil && c.list(i.KID) != nil && c.accepts(ca) || !slices.ContainsFunc(c.view.InstancesByKID(i.KID), c.view.Provable) {
			loaded = append(loaded, i.KID)
		}
	}
	return loaded
}

// relatedCAs returns the CA certificates of key, and of the issuers above and below it.
func relatedCAs(v *state.View, key lifecycle.KeyID) (cas []*lifecycle.CACert) {
	issuers := slices.Concat([]lifecycle.KeyID{key}, v.IssuersAbove(key), v.IssuersBelow(key))
	for _, above := range v.ChainIssuers(key, v.Clock()) { // adds former cross-signers
		if !slices.Contains(issuers, above) {
			issuers = append(issuers, above)
		}
	}
	for _, issuer := range issuers {
		cas = append(cas, v.CACerts(issuer)...)
	}
	return cas
}

// revokedRoots returns the revoked CAs that a consumer of key uses as trust anchors.
func revokedRoots(v *state.View, key lifecycle.KeyID, store *TrustStore) (cas []*lifecycle.CACert) {
	if store == nil {
		return nil
	}
	return slices.DeleteFunc(relatedCAs(v, key), func(ca *lifecycle.CACert) bool {
		return v.CADistrustedAt(ca) == 0 || !slices.Contains(store.Roots, ca.KID)
	})
}
