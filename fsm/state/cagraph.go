package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The CAs form a graph, whose nodes are CA keys and whose edges are the CALinks of calink.go. This
// file has every traversal of it. None limits the depth, and none visits a node twice.

// reachable returns start and the nodes that next leads to from there, nearest first. It ignores
// zero values.
func reachable[Node comparable](start Node, next func(Node) []Node) []Node {
	var none Node
	if start == none {
		return nil
	}
	found, seen := []Node{start}, map[Node]bool{none: true, start: true}
	for n := 0; n < len(found); n++ {
		for _, node := range next(found[n]) {
			if !seen[node] {
				seen[node] = true
				found = append(found, node)
			}
		}
	}
	return found
}

// LinksAbove returns the links that lead upward from ca, nearest first. follow selects the links of
// each CA that is reached. ca may be nil.
func LinksAbove(ca *lifecycle.CACert, follow func(*lifecycle.CACert) []CALink) (links []CALink) {
	reachable(ca, func(ca *lifecycle.CACert) (signers []*lifecycle.CACert) {
		for _, link := range follow(ca) {
			links = append(links, link)
			signers = append(signers, link.Signer)
		}
		return signers
	})
	return links
}

// CAChain returns ca, which may be nil, and the cluster's CAs in the chain of its new certificates.
// It follows the current links without building them, because every signature needs it.
func (r rows) CAChain(ca *lifecycle.CACert) []*lifecycle.CACert {
	return reachable(ca, func(ca *lifecycle.CACert) []*lifecycle.CACert { return []*lifecycle.CACert{r.currentSigner(ca)} })
}

// ChainChangedAt returns when a CA in the current chain of a key last got a certificate or a
// cross-certificate, or 0 if the key has no CA certificate.
func (r rows) ChainChangedAt(kid string) (at lifecycle.Instant) {
	for _, ca := range r.CAChain(r.caCertByKID(kid)) {
		at = max(at, ca.BoundAt)
		if ca.Cross != nil {
			at = max(at, ca.Cross.Serial.At())
		}
	}
	return at
}

// NewestPathAt returns when a CA key, or a CA in any of its unexpired chains, last got a certificate that
// does not merely renew another one. After a read error, it also counts the renewals in the current chain.
func (v *View) NewestPathAt(kid string, now lifecycle.Instant) (at lifecycle.Instant) {
	LinksAbove(v.caCertByKID(kid), func(ca *lifecycle.CACert) (onward []CALink) {
		links, err := v.CALinks(ca)
		if err != nil {
			at = max(at, v.ChainChangedAt(kid), v.ChainChangedAt(ca.KID))
		}
		for _, link := range links {
			ownRoot := ca.IsRoot() && (link.Signer == nil || link.Signer.KID == ca.KID)
			if !ownRoot && !slices.ContainsFunc(links, link.renews) {
				at = max(at, link.Binding.At)
			}
			if link.Kind == LinkCurrent || now <= link.Own().NotAfter {
				onward = append(onward, link)
			}
		}
		return onward
	})
	return at
}

// ChainCertificates returns the certificates of a CAChain in DER, with those of the outside CAs
// between and above its rows. The last one is the root, if that is known.
func ChainCertificates(chain []*lifecycle.CACert) (ders [][]byte) {
	for n, ca := range chain {
		var signer *lifecycle.CACert
		if n+1 < len(chain) {
			signer = chain[n+1]
		}
		ders = append(ders, certificatesUpTo(ca, signer)...)
	}
	for _, ca := range chain { // the top CA may have been imported with less of the chain than one below it
		top := ders[len(ders)-1]
		if n := slices.IndexFunc(ca.Above, func(der []byte) bool { return bytes.Equal(der, top) }); n >= 0 {
			ders = append(ders, ca.Above[n+1:]...)
		}
	}
	return ders
}

// ChainCrossCertificate returns the cross-certificate of the root of a DeliveryChain in DER, or nil.
func ChainCrossCertificate(chain []*lifecycle.CACert) []byte {
	if cross := chain[len(chain)-1].Cross; cross != nil {
		return cross.DER
	}
	return nil
}

// CrossCertificateToDeliver returns a root's valid cross-certificate, or nil if it has none or the key that
// signed it was reported as compromised. Before format 10, such a key can stay in the trust set until the
// operator revokes it. A withdrawn root keeps its cross-certificate until then, as WithdrawnRoot expects,
// because it has no other chain.
func (v *View) CrossCertificateToDeliver(root *lifecycle.CACert, now lifecycle.Instant) *lifecycle.InstanceCertificate {
	cross := v.CrossCertificate(root, now)
	if cross == nil || v.Version(root.Issuer, root.Version).Withdrawn {
		return cross
	}
	if v.CACompromise(v.CACertByKID(cross.IssuerKID)) != nil {
		return nil
	}
	return cross
}

// DeliveryChain is CAChain, but its root has a cross-certificate only if CrossCertificateToDeliver returns it.
func (v *View) DeliveryChain(ca *lifecycle.CACert) []*lifecycle.CACert {
	chain := v.CAChain(ca)
	if top := chain[len(chain)-1]; top.Cross != nil && v.CrossCertificateToDeliver(top, v.Clock()) == nil {
		plain := *top
		plain.Cross = nil
		chain[len(chain)-1] = &plain
	}
	return chain
}

// AcceptedLinks returns the links through which verifiers with the current roots and CRLs may accept
// what a CA key signs. It assumes that they trust every outside root, and counts a hold as released.
func (v *View) AcceptedLinks(ca *lifecycle.CACert, now lifecycle.Instant) ([]CALink, error) {
	return v.LinksToRoots(ca, now, CALink.Revoked)
}

// LinksToRoots returns the links of ca that begin an unexpired chain without a rejected link, up to a
// published root or a CA outside the cluster.
func (v *View) LinksToRoots(ca *lifecycle.CACert, now lifecycle.Instant, rejected func(CALink) bool) ([]CALink, error) {
	var failed error
	read := map[string][]CALink{}
	usable := func(ca *lifecycle.CACert) []CALink {
		if links, ok := read[ca.KID]; ok {
			return links
		}
		links, err := v.CALinks(ca)
		failed = cmp.Or(failed, err)
		read[ca.KID] = slices.DeleteFunc(links, func(l CALink) bool {
			withdrawn := l.SelfSigned() && !v.CATrusted(ca, now)
			return withdrawn || now > l.Own().NotAfter || rejected(l)
		})
		return read[ca.KID]
	}
	reachesRoot := func(l CALink) bool { return l.Signer == nil }
	accepted := slices.DeleteFunc(slices.Clone(usable(ca)), func(l CALink) bool {
		return !reachesRoot(l) && !slices.ContainsFunc(LinksAbove(l.Signer, usable), reachesRoot)
	})
	return accepted, failed
}

// NeedsRevocationData reports whether verifiers need the CRLs and OCSP responses of a CA key: it is
// not revoked, or only one of several certificates is.
func (v *View) NeedsRevocationData(ca *lifecycle.CACert, now lifecycle.Instant) bool {
	return v.CADistrustedAt(ca) == 0 || v.HasValidChain(ca, now)
}

// LastCAExpiry returns when the last certificate expires that a CA key has issued with. After a move or
// an import, an earlier one can outlast the current one. It reads only hot rows.
func (r rows) LastCAExpiry(ca *lifecycle.CACert) lifecycle.Instant {
	last := ca.NotAfter
	for _, binding := range ca.FormerBindings {
		last = max(last, binding.NotAfter)
	}
	for _, replaced := range ca.Replaced {
		last = max(last, replaced.NotAfter)
	}
	for _, moved := range r.Issuer(ca.Issuer).ExternalCerts {
		if moved.KID == ca.KID {
			last = max(last, moved.NotAfter)
		}
	}
	return last
}

// RevocationDataUntil returns until when a CA key signs CRLs and certifies OCSP responders.
func (r rows) RevocationDataUntil(ca *lifecycle.CACert) lifecycle.Instant {
	if r.Cluster().Format < command.Format9 {
		return ca.NotAfter
	}
	return r.LastCAExpiry(ca)
}

// HasValidChain reports whether any chain of a CA key is free of revocations, holds and distrusted
// keys. After a read error, it assumes so.
func (v *View) HasValidChain(ca *lifecycle.CACert, now lifecycle.Instant) bool {
	if v.CAKeyDistrustedAt(ca) != 0 {
		return false
	}
	links, err := v.LinksToRoots(ca, now, func(l CALink) bool { return l.Revocation() != nil || v.CAKeyDistrustedAt(l.CA) != 0 })
	return err != nil || len(links) > 0
}

// ChainIssuers is ReadChainIssuers without the error. After one, it may omit former cross-signers.
func (v *View) ChainIssuers(name lifecycle.KeyID, now lifecycle.Instant) []lifecycle.KeyID {
	issuers, _ := v.ReadChainIssuers(name, now)
	return issuers
}

// ReadChainIssuers returns an issuer followed by every issuer that can occur above it in a deployed
// chain. Verifiers need the CRLs of all.
func (v *View) ReadChainIssuers(name lifecycle.KeyID, now lifecycle.Instant) ([]lifecycle.KeyID, error) {
	var failed error
	issuers := reachable(name, func(name lifecycle.KeyID) (parents []lifecycle.KeyID) {
		assigned := v.assignedParents(name)
		for _, ca := range v.CACerts(name) {
			if now <= v.RevocationDataUntil(ca) {
				signers, err := v.crossSigners(ca, now)
				failed = cmp.Or(failed, err)
				parents = append(parents, slices.Concat(v.certifiersOf(ca), assigned, signers)...)
			}
		}
		return parents
	})
	return issuers, failed
}

// crossSigners returns the issuers of a root's unexpired cross-certificates. Its row has only the newest.
func (v *View) crossSigners(root *lifecycle.CACert, now lifecycle.Instant) (issuers []lifecycle.KeyID, err error) {
	if root.CrossSigner == "" {
		return nil, nil
	}
	links, err := v.recordedLinks(root, nil)
	for _, link := range links {
		if link.Kind == LinkCross && now <= link.Own().NotAfter {
			issuers = append(issuers, link.Signer.Issuer)
		}
	}
	return issuers, err
}

// issuersCrossSignedBy returns the roots that have any unexpired cross-certificate from an issuer, and the
// issuers below them. It includes a root whose certificates it cannot read.
func (v *View) issuersCrossSignedBy(signer lifecycle.KeyID, now lifecycle.Instant) (issuers []lifecycle.KeyID) {
	for _, ca := range v.CACerts("") {
		if signers, err := v.crossSigners(ca, now); err != nil || slices.Contains(signers, signer) {
			issuers = append(issuers, ca.Issuer)
			issuers = append(issuers, v.IssuersBelow(ca.Issuer)...)
		}
	}
	return issuers
}

// FormerParentCRLs returns the imported CRLs that the unexpired former links of ca need.
func (r rows) FormerParentCRLs(ca *lifecycle.CACert, now lifecycle.Instant) (crls []*lifecycle.ParentCRL) {
	for _, link := range r.importedLinks(ca) {
		if now <= link.Own().NotAfter {
			crls = append(crls, link.ParentCRLs...)
		}
	}
	return crls
}

// IssuersAbove returns the issuers to which a chain from a key's CA certificates can lead.
func (r rows) IssuersAbove(key lifecycle.KeyID) []lifecycle.KeyID {
	if r.Issuer(key) == nil {
		return nil
	}
	return reachable(key, r.parentsOf)[1:]
}

// IssuersBelow returns the issuers whose chains can lead to a key.
func (r rows) IssuersBelow(key lifecycle.KeyID) []lifecycle.KeyID {
	if r.Issuer(key) == nil {
		return nil
	}
	children := map[lifecycle.KeyID][]lifecycle.KeyID{}
	for _, is := range list[lifecycle.Issuer](r.hot, TableIssuers, "") {
		for _, parent := range r.parentsOf(is.Name) {
			children[parent] = append(children[parent], is.Name)
		}
	}
	return reachable(key, func(k lifecycle.KeyID) []lifecycle.KeyID { return children[k] })[1:]
}

// ConcernedInFormat7 reports whether releases of format 7 counted a consumer for the revocation of a key.
// They followed neither former cross-certificates nor former imported chains.
func (v *View) ConcernedInFormat7(c *lifecycle.Consumer, revoked lifecycle.KeyID) bool {
	if slices.ContainsFunc(reachable(revoked, v.parentsInFormat7), c.Lists) {
		return true
	}
	return slices.ContainsFunc(v.Issuers(), func(is *lifecycle.Issuer) bool {
		uses := c.Lists(is.Name) || slices.ContainsFunc(is.Certifies, c.Lists)
		return uses && slices.Contains(reachable(is.Name, v.parentsInFormat7), revoked)
	})
}

// parentsOf returns the issuers that have certified a key or are about to, with repetitions. It reads
// only hot rows, because the events of Apply depend on it.
func (r rows) parentsOf(key lifecycle.KeyID) []lifecycle.KeyID {
	if r.Cluster().Format < command.Format8 {
		return r.parentsInFormat7(key)
	}
	parents := r.assignedParents(key)
	for _, ca := range list[lifecycle.CACert](r.hot, TableCACerts, string(key)+"\x00") {
		parents = append(parents, r.certifiersOf(ca)...)
	}
	return parents
}

// assignedParents returns the former parents of an issuer, and the one that it has now.
func (r rows) assignedParents(name lifecycle.KeyID) []lifecycle.KeyID {
	is := r.Issuer(name)
	if is == nil {
		return nil
	}
	return slices.Concat(is.FormerParents, []lifecycle.KeyID{is.Parent})
}

// certifiersOf returns the issuers that signed the links in hot rows, or were asked to cross-sign ca.
func (r rows) certifiersOf(ca *lifecycle.CACert) (issuers []lifecycle.KeyID) {
	if signer := r.currentSigner(ca); signer != nil {
		issuers = append(issuers, signer.Issuer)
	}
	for _, link := range r.importedLinks(ca) {
		if link.Signer != nil {
			issuers = append(issuers, link.Signer.Issuer)
		}
	}
	return append(issuers, ca.CrossSigner)
}

// LinksRevokedBy returns the links below an issuer of which the log entry at index revoked a
// certificate. After a read error, it also returns the current link of the CA concerned.
func (v *View) LinksRevokedBy(issuer lifecycle.KeyID, index uint64) (revoked []CALink) {
	below := v.IssuersBelow(issuer)
	for _, ca := range v.CACerts("") {
		// The issuer may have signed an earlier cross-certificate of any root.
		if ca.CrossSigner != "" || slices.Contains(below, ca.Issuer) {
			links, err := v.CALinks(ca)
			if err != nil {
				revoked = append(revoked, v.CurrentLink(ca))
			}
			for _, link := range links {
				if link.revokedBy(issuer, index) {
					revoked = append(revoked, link)
				}
			}
		}
	}
	return revoked
}

// topIssuer returns the root or external issuer at the top of an issuer's chain, or nil if the issuer
// does not exist.
func (r rows) topIssuer(issuer lifecycle.KeyID) *lifecycle.Issuer {
	top := r.Issuer(issuer)
	for top != nil && top.Parent != "" { // path lengths rule out cycles
		top = r.Issuer(top.Parent)
	}
	return top
}

// CAByPublicKey returns the CA whose SubjectPublicKeyInfo has this SHA-256, or nil.
func (v *View) CAByPublicKey(spkiHash []byte) *lifecycle.CACert {
	for _, ca := range v.CACerts("") {
		if sum := sha256.Sum256(certFacts(ca.DER).SPKI); bytes.Equal(sum[:], spkiHash) {
			return ca
		}
	}
	return nil
}
