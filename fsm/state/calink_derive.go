package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// This file derives the links of a CA key from the rows. DESIGN.md draws which field has which link.

// CurrentLink returns the link that new certificates of ca are delivered with. It reads only hot
// rows, so it sets no Record.
func (r rows) CurrentLink(ca *lifecycle.CACert) CALink {
	signer := r.currentSigner(ca)
	link := newLink(LinkCurrent, ca, certificatesUpTo(ca, signer), signer)
	link.Binding = ca.Binding()
	link.ParentCRLs = r.currentParentCRLs(link)
	if ca.Revocation != nil {
		// The row does not record which certificate an imported CRL listed.
		r.applyParentCRLs(&link)
		listedAbove := link.Revocation() != nil || r.inheritsListing(ca, signer)
		if link.Own().Revocation != nil || !listedAbove {
			link.Certs[0].Revocation = ca.Revocation
		}
	}
	if top := &link.Certs[len(link.Certs)-1]; ca.Anchor != nil {
		top.Revocation = cmp.Or(ca.Anchor.Revocation, top.Revocation)
	}
	return link
}

// inheritsListing reports whether an imported CRL revoked ca through a CA that has been imported since,
// and whose own link now has that revocation.
func (r rows) inheritsListing(ca, signer *lifecycle.CACert) bool {
	if ca.Anchor == nil || !slices.ContainsFunc(r.CAChain(signer), isListed) {
		return false
	}
	above := newLink(LinkUnused, ca, ca.Above, nil)
	r.applyParentCRLs(&above)
	return above.Revocation() != nil
}

// currentParentCRLs returns the imported CRLs that a current link needs. Its Signer signs its own CRL,
// even if one was imported before its key, and has its own links for the CAs above it.
func (r rows) currentParentCRLs(link CALink) []*lifecycle.ParentCRL {
	crls := r.CRLsAbove(link.CA)
	if link.Signer == nil || len(crls) == 0 {
		return crls
	}
	// The signer may have been imported with less of the chain than the CA below it.
	whole, ofSigner := ChainCertificates(r.CAChain(link.CA)), ChainCertificates(r.CAChain(link.Signer))
	return slices.DeleteFunc(crls, func(crl *lifecycle.ParentCRL) bool {
		signedIt := func(der []byte) bool { return sameCA(der, crl.Parent) }
		return !slices.ContainsFunc(whole, signedIt) || slices.ContainsFunc(ofSigner, signedIt)
	})
}

// CrossLink returns the newest cross-certificate of a root, even if it is revoked or has expired.
func (r rows) CrossLink(root *lifecycle.CACert) (link CALink, ok bool) {
	if root.Cross == nil {
		return link, false
	}
	link = newLink(LinkCross, root, [][]byte{root.Cross.DER}, r.caCertByKID(root.Cross.IssuerKID))
	link.Certs[0].Revocation = root.Cross.Revocation
	return link, true
}

// CALinks returns every known certificate of a CA key, expired ones too. The former links come
// first, oldest first, followed by the current one.
func (v *View) CALinks(ca *lifecycle.CACert) ([]CALink, error) {
	links := v.importedLinks(ca)
	for n := range links {
		v.applyParentCRLs(&links[n])
	}
	links = append(links, v.CurrentLink(ca))
	if cross, ok := v.CrossLink(ca); ok {
		links = append(links, cross)
	}
	recorded, err := v.recordedLinks(ca, links)
	links = v.appendLinksInOtherChains(append(links, recorded...), ca)
	for n := 0; n < len(links) && err == nil; n++ {
		err = v.readRecord(&links[n])
	}
	if err != nil {
		return nil, fmt.Errorf("read the CA certificates of %s: %w", ca.Issuer, err)
	}
	order := []LinkKind{LinkFormer, LinkCurrent, LinkCross, LinkUnused}
	slices.SortStableFunc(links, func(a, b CALink) int { return slices.Index(order, a.Kind) - slices.Index(order, b.Kind) })
	return links, nil
}

func newLink(kind LinkKind, ca *lifecycle.CACert, ders [][]byte, signer *lifecycle.CACert) CALink {
	link := CALink{Kind: kind, CA: ca, Signer: signer}
	for _, der := range ders {
		facts := certFacts(der)
		id := lifecycle.UntrackedID{Serial: lifecycle.NewRawSerial(facts.Serial)}
		link.Certs = append(link.Certs, LinkCert{ID: id, DER: der, NotBefore: facts.NotBefore, NotAfter: facts.NotAfter})
	}
	if signer != nil {
		link.Certs[len(ders)-1].ID.KID = signer.KID
	}
	return link
}

// currentSigner returns the Signer of ca's current link.
func (r rows) currentSigner(ca *lifecycle.CACert) *lifecycle.CACert {
	switch {
	case ca.IsRoot():
		return nil
	case ca.Anchor != nil:
		return r.OperatedCA(ca.Anchor.SignerKID)
	}
	return r.caCertByKID(ca.ParentKID)
}

// OperatedCA returns the CA that an imported chain leads to, or nil if it has left the cluster: an
// imported key whose copies were destroyed may still be in use elsewhere. A CA below another one of
// the cluster never leaves, so that a revocation above it still counts.
func (r rows) OperatedCA(kid string) *lifecycle.CACert {
	ca := r.caCertByKID(kid)
	if ca == nil || !r.isOnlyDestroyed(ca) || !r.VersionByKID(kid).Provenance().External() {
		return ca
	}
	if ca.IsRoot() || (ca.ParentKID == "" && ca.Anchor == nil) {
		return nil
	}
	return ca
}

// certificatesUpTo returns the certificates of ca's current link. signer may be nil.
func certificatesUpTo(ca, signer *lifecycle.CACert) [][]byte {
	ders := slices.Concat([][]byte{ca.DER}, ca.Above)
	if signer == nil {
		return ders
	}
	if ca.Anchor == nil {
		return ders[:1]
	}
	subject := certFacts(signer.DER).Subject
	anchor := slices.IndexFunc(ders, func(der []byte) bool {
		cert := certFacts(der)
		return bytes.Equal(cert.Serial, ca.Anchor.Serial) && bytes.Equal(cert.Issuer, subject)
	})
	return ders[:max(anchor, 0)+1]
}

// importedLinks returns the former links that were imported, oldest first and without revocations.
func (r rows) importedLinks(ca *lifecycle.CACert) (links []CALink) {
	if ca.IsRoot() {
		return nil
	}
	is, former := r.Issuer(ca.Issuer), slices.Clone(ca.Replaced)
	for _, old := range is.ExternalCerts {
		if old.KID == ca.KID && !bytes.Equal(old.DER, ca.DER) {
			above := [][]byte{r.caCertByKID(old.ParentKID).DER} // a move requires a parent in the cluster
			former = append(former, lifecycle.ReplacedCACert{DER: old.DER, Above: above, Binding: new(old.Binding())})
		}
	}
	if is.IsImported(ca.Version) {
		chain := r.Version(ca.Issuer, ca.Version).Shared.Chain
		isFirst := func(c lifecycle.ReplacedCACert) bool { return bytes.Equal(c.DER, chain[0]) }
		if !bytes.Equal(ca.DER, chain[0]) && !slices.ContainsFunc(former, isFirst) {
			former = slices.Insert(former, 0, lifecycle.ReplacedCACert{DER: chain[0], Above: chain[1:]})
		}
	}
	for _, old := range former {
		link := r.importedLink(LinkFormer, ca, slices.Concat([][]byte{old.DER}, old.Above))
		if old.Binding != nil {
			link.Binding = *old.Binding
		}
		links = append(links, link)
	}
	return links
}

// appendLinksInOtherChains adds the certificates of ca that only the imported chains of other CAs have.
func (r rows) appendLinksInOtherChains(links []CALink, ca *lifecycle.CACert) []CALink {
	if is := r.Issuer(ca.Issuer); !is.IsImported(ca.Version) && is.Kind != lifecycle.ExternalIssuer {
		return links // all its certificates have records
	}
	key := certFacts(ca.DER).SPKI
	for _, above := range r.importedChains() {
		for n, der := range above {
			if !bytes.Contains(der, key) || !sameCA(der, ca.DER) || isSelfIssued(der) {
				continue
			}
			if !slices.ContainsFunc(links, func(l CALink) bool { return l.begins(above[n:]) }) {
				link := r.importedLink(LinkUnused, ca, above[n:])
				r.applyParentCRLs(&link)
				links = append(links, link)
			}
		}
	}
	return links
}

// importedChains returns what was imported above the current and former certificates of all CAs.
func (r rows) importedChains() (chains [][][]byte) {
	for _, ca := range list[lifecycle.CACert](r.hot, TableCACerts, "") {
		if len(ca.Above) > 0 {
			chains = append(chains, ca.Above)
		}
		for _, old := range ca.Replaced {
			chains = append(chains, old.Above)
		}
		if ca.Shared() && r.Issuer(ca.Issuer).IsImported(ca.Version) {
			chains = append(chains, r.Version(ca.Issuer, ca.Version).Shared.Chain[1:])
		}
	}
	return chains
}

// importedLink returns the link that an imported chain of ca begins with, without revocations.
func (r rows) importedLink(kind LinkKind, ca *lifecycle.CACert, chain [][]byte) CALink {
	ders, signer := r.findSigner(ca, chain)
	link := newLink(kind, ca, ders, signer)
	link.ParentCRLs = r.CRLsAbove(&lifecycle.CACert{DER: ders[0], Above: ders[1:]})
	return link
}

func isSelfIssued(der []byte) bool {
	cert := certFacts(der)
	return bytes.Equal(cert.Issuer, cert.Subject)
}

// findSigner cuts an imported chain of ca after the lowest certificate that another CA of the cluster
// has signed. It returns the whole chain and nil if there is none.
func (r rows) findSigner(ca *lifecycle.CACert, chain [][]byte) (below [][]byte, signer *lifecycle.CACert) {
	all := list[lifecycle.CACert](r.hot, TableCACerts, "")
	for n, der := range chain {
		cert := certFacts(der)
		if bytes.Equal(cert.Issuer, cert.Subject) && n == len(chain)-1 {
			break
		}
		for _, other := range all {
			if other.KID == ca.KID || !bytes.Contains(other.DER, cert.Issuer) { // cheaper than parsing every CA
				continue
			}
			if signedFirst(other.DER, chain[n:]) && r.OperatedCA(other.KID) != nil {
				return chain[:n+1], other
			}
		}
	}
	return chain, nil
}

// signedFirst reports whether the CA with the certificate parent signed the first one of an imported
// chain. The signatures within that chain were verified at its import.
func signedFirst(parent []byte, chain [][]byte) bool {
	if len(chain) > 1 {
		return sameCA(parent, chain[1])
	}
	facts := certFacts(parent)
	return bytes.Equal(facts.Subject, certFacts(chain[0]).Issuer) && facts.Signed(chain[0])
}

// applyParentCRLs sets the revocations that imported CRLs have for the certificates of a link.
func (r rows) applyParentCRLs(link *CALink) {
	for n := range link.Certs {
		cert := &link.Certs[n]
		facts := certFacts(cert.DER)
		for _, row := range r.KnownParentCRLs() {
			if !bytes.Equal(certFacts(row.Parent).Subject, facts.Issuer) || !bytes.Contains(row.DER, facts.Serial) {
				continue
			}
			if e := storedCRL(row).entryFor(&lifecycle.CACert{DER: cert.DER}); e != nil {
				cert.Revocation = &lifecycle.CertRevocation{Reason: e.Reason, At: max(1, min(e.At, row.ImportedAt)), Index: row.Rev}
				if row.Pending != nil && permanent(cert.Revocation) {
					break // the served CRL, which comes next, may still have a hold
				}
			}
		}
	}
}

// readRecord completes the certificate that a link's Signer signed, from its record or its revocation.
func (v *View) readRecord(link *CALink) error {
	if link.Signer == nil || link.Top().Record != nil {
		return nil
	}
	top := &link.Certs[len(link.Certs)-1]
	if serial, ok := lifecycle.SerialOf(top.ID.Serial.Bytes()); ok {
		record, err := v.Certificate(serial)
		if err != nil {
			return err
		}
		if record != nil && record.IssuerKID == top.ID.KID {
			top.Record = record
			top.Revocation = cmp.Or(record.Revocation, top.Revocation)
			if link.Kind == LinkCross {
				link.Binding = bindingAtIssuance(record)
			}
			return nil
		}
	}
	if hold := top.Revocation; hold != nil && !permanent(hold) && link.Kind != LinkCurrent {
		// It is from a CRL that predates the import of Signer.
		released, err := v.HoldReleased(top.ID, hold.At)
		if err != nil {
			return err
		}
		if released {
			top.Revocation = nil
		}
	}
	untracked, err := v.Untracked(top.ID)
	if untracked != nil {
		top.Revocation = &untracked.CertRevocation
	}
	return err
}

// recordedLinks returns the CA certificates that the cluster has issued for the key of ca, oldest
// first and without the known ones.
func (v *View) recordedLinks(ca *lifecycle.CACert, known []CALink) (links []CALink, err error) {
	key := sha256.Sum256(certFacts(ca.DER).SPKI)
	for record, err := range v.AllCertificates(CertQuery{SPKIHash: key[:]}) {
		if err != nil {
			return nil, err
		}
		id := lifecycle.UntrackedID{KID: record.IssuerKID, Serial: lifecycle.NewRawSerial(record.Serial[:])}
		isCA := record.CA || record.Profile == lifecycle.ProfileCA
		if !isCA || record.State == lifecycle.CertIntent || slices.ContainsFunc(known, func(l CALink) bool { return l.Own().ID == id }) {
			continue
		}
		link := CALink{CA: ca, Signer: v.caCertByKID(record.IssuerKID),
			Certs: []LinkCert{{ID: id, NotBefore: record.NotBefore, NotAfter: record.NotAfter, Revocation: record.Revocation, Record: record}}}
		link.Kind, link.Binding = roleOf(record, ca)
		links = append(links, link)
	}
	slices.SortStableFunc(links, func(a, b CALink) int { return cmp.Compare(a.Own().Record.Index, b.Own().Record.Index) })
	return links, nil
}

// roleOf classifies a recorded certificate of ca other than its current one. A CA certificate is
// recorded first, and bound by a later entry that may never follow. One that predates the known
// bindings is assumed to have been bound at once.
func roleOf(record *lifecycle.Certificate, ca *lifecycle.CACert) (LinkKind, lifecycle.CABinding) {
	bindings := ca.Bindings()
	n := slices.IndexFunc(bindings, func(b lifecycle.CABinding) bool { return bytes.Equal(b.Serial, record.Serial[:]) })
	switch {
	case n >= 0:
		return LinkFormer, bindings[n]
	case record.Profile != lifecycle.ProfileCA || record.IssuedAt == 0:
	case ca.IsRoot():
		return LinkCross, bindingAtIssuance(record)
	case !bindings[0].Precedes(record):
		return LinkFormer, bindingAtIssuance(record)
	}
	return LinkUnused, lifecycle.CABinding{}
}

func bindingAtIssuance(record *lifecycle.Certificate) lifecycle.CABinding {
	return lifecycle.CABinding{Serial: record.Serial[:], NotAfter: record.NotAfter, At: record.IssuedAt, Index: record.Index}
}
