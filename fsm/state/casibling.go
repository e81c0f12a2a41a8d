package state

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A verifier accepts every CA below its roots, not only the one that it is registered for. This file
// compares the chains that a revoked CA can present with the CAs that an issuer's verifiers may trust.

// caIdentity identifies a CA independently of its certificate, which may be re-signed or missing.
type caIdentity struct {
	name []byte
	spki []byte // nil if a chain was imported without this CA
}

func (id caIdentity) mayBe(other caIdentity) bool {
	keyUnknown := id.spki == nil || other.spki == nil
	return bytes.Equal(id.name, other.name) && (keyUnknown || bytes.Equal(id.spki, other.spki))
}

func haveCommonCA(a, b []caIdentity) bool {
	return slices.ContainsFunc(a, func(id caIdentity) bool { return slices.ContainsFunc(b, id.mayBe) })
}

// linkIdentities returns the CAs of a link and of its signer's chain. If that ends below its root, it
// adds the CAs that may come next.
func (r rows) linkIdentities(link CALink) (ids []caIdentity) {
	ders := append(link.DERs(), ChainCertificates(r.CAChain(link.Signer))...)
	for n, der := range ders {
		cert := certFacts(der)
		ids = append(ids, caIdentity{name: cert.Subject, spki: cert.SPKI})
		if n == len(ders)-1 && !bytes.Equal(cert.Issuer, cert.Subject) {
			for _, name := range reachable(string(cert.Issuer), r.importedIssuerNames) {
				ids = append(ids, caIdentity{name: []byte(name)})
			}
		}
	}
	return ids
}

// importedIssuerNames returns the issuers of the certificates with a subject in all imported chains. Names are in DER.
func (r rows) importedIssuerNames(subject string) (issuers []string) {
	for _, der := range slices.Concat(r.importedChains()...) {
		if !bytes.Contains(der, []byte(subject)) { // cheaper than parsing every certificate
			continue
		}
		if cert := certFacts(der); string(cert.Subject) == subject {
			issuers = append(issuers, string(cert.Issuer))
		}
	}
	return issuers
}

// presentableCAs returns the CAs in the current and unexpired chains of the CA keys. It follows revoked
// links, because a verifier may lack the CRL. complete is false after a read error.
func (v *View) presentableCAs(kids []string) (ids []caIdentity, complete bool) {
	complete = true
	follow := func(ca *lifecycle.CACert) []CALink {
		links, err := v.CALinks(ca)
		complete = complete && err == nil
		return slices.DeleteFunc(links, func(l CALink) bool { return l.Kind != LinkCurrent && v.Clock() > l.Own().NotAfter })
	}
	for _, kid := range kids {
		for _, link := range LinksAbove(v.caCertByKID(kid), follow) {
			ids = append(ids, v.linkIdentities(link)...)
		}
	}
	return ids, complete
}

// deployedCAs returns the CAs in the current and imported chains of all versions of an issuer.
func (r rows) deployedCAs(issuer lifecycle.KeyID) (ids []caIdentity) {
	for _, ca := range list[lifecycle.CACert](r.hot, TableCACerts, string(issuer)+"\x00") {
		for _, link := range append(r.importedLinks(ca), r.CurrentLink(ca)) {
			ids = append(ids, r.linkIdentities(link)...)
		}
	}
	return ids
}

// SharesRoot returns a function that reports whether the verifiers of an issuer may trust a CA in any chain
// of the CA keys. That includes the issuer's former parents. After a read error, it reports true.
func (v *View) SharesRoot(kids []string) func(issuer lifecycle.KeyID) bool {
	presentable, complete := v.presentableCAs(kids)
	cache := map[lifecycle.KeyID]bool{}
	hasCommonCA := func(issuer lifecycle.KeyID) bool {
		if _, known := cache[issuer]; !known {
			cache[issuer] = haveCommonCA(v.deployedCAs(issuer), presentable)
		}
		return cache[issuer]
	}
	return func(issuer lifecycle.KeyID) bool {
		trusted, err := v.ReadChainIssuers(issuer, v.Clock())
		return !complete || err != nil || slices.ContainsFunc(append(trusted, v.IssuersAbove(issuer)...), hasCommonCA)
	}
}

// SiblingIssuers returns the issuers that share a root with a revoked CA, but are neither above nor below it.
func (v *View) SiblingIssuers(r Revoked) (siblings []lifecycle.KeyID) {
	if r.CertIndex != 0 || v.Issuer(r.Key) == nil {
		return nil
	}
	usable := slices.DeleteFunc(slices.Clone(r.KIDs), func(kid string) bool { return v.caUnusable(kid, v.Clock()) })
	sharesRoot := v.SharesRoot(usable)
	lineage := slices.Concat([]lifecycle.KeyID{r.Key}, v.IssuersAbove(r.Key), v.IssuersBelow(r.Key), v.issuersCrossSignedBy(r.Key, v.Clock()))
	for _, is := range v.Issuers() {
		if !slices.Contains(lineage, is.Name) && sharesRoot(is.Name) {
			siblings = append(siblings, is.Name)
		}
	}
	return siblings
}

// LacksParent reports whether kid is a CA that was imported without its parent's certificate. No report of
// a verifier's CRLs can then show its revocation.
func (v *View) LacksParent(kid string) bool {
	ca := v.caCertByKID(kid)
	return ca != nil && !isSelfIssued(ca.DER) && len(ChainCertificates(v.CAChain(ca))) == 1
}
