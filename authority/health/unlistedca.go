package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/state"
)

// unlistedCAs reports the certificates of revoked CA keys that verifiers may still accept. It reports
// either those for which that is certain, or those whose outside parent may have revoked them.
func (p *problems) unlistedCAs(certain bool) {
	for _, ca := range p.View.CACerts("") {
		if !p.View.CAKeyRevoked(ca) {
			continue
		}
		links, err := p.View.AcceptedLinks(ca, p.Now)
		if err != nil && certain {
			p.add(warning, codeRevokedCAAccepted, string(ca.Issuer), "check this node's disk", "%s is revoked, and verifiers may still accept it: %v", caName(ca), err)
		}
		for _, link := range links {
			if next := p.listingHint(link); next != "" && knowsListing(link) == certain {
				p.add(severity(certain), codeRevokedCAAccepted, string(ca.Issuer), next,
					"the key of %s is compromised or distrusted, but verifiers may accept its certificate %s until %s", caName(ca), link.Own().ID.Serial, link.Own().NotAfter)
			}
		}
	}
}

// listingHint returns how to make verifiers reject a link. It returns "" if the leader is about to
// revoke it, or if another finding covers it.
func (p *problems) listingHint(link state.CALink) string {
	ca, own := link.CA, link.Own()
	cert, err := pki.ParseCA(own.DER)
	fromKit := err == nil && link.Parent() == nil && mayBeFromKit(cert) && p.View.CertifiedByCeremony(ca.Issuer)
	switch {
	case link.SelfSigned():
		return hint.RevokeCAKey(p.View, ca) + " --reason keyCompromise"
	case fromKit && link.HasParentOf(p.View.CurrentLink(ca)) && !p.View.CurrentLink(ca).Revoked():
		return "" // ceremony_due or root_retired
	case link.Parent() == nil:
		return fmt.Sprintf("have the external CA revoke serial %s, then run chancery issuer import-crl %s --parent --crl FILE", own.ID.Serial, ca.Issuer)
	case p.Now < p.View.CAKeyDistrustedAt(ca).Add(revocationGrace):
		return ""
	case own.Record == nil:
		return "chancery cert revoke FILE --ca-cert --reason cessationOfOperation"
	}
	return fmt.Sprintf("chancery cert revoke %s --ca-cert --reason cessationOfOperation", own.ID.Serial)
}

// knowsListing reports whether the cluster itself publishes whether a link is valid. An outside parent
// may have a newer CRL than the imported one, or may no longer be trusted.
func knowsListing(link state.CALink) bool { return link.SelfSigned() || link.Parent() != nil }
