package issuing

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// noCACertificate refuses to issue with an instance that has no CA certificate, and names who makes
// it: in an emergency that may be a node that is down.
func noCACertificate(v *state.View, id lifecycle.KeyID) error {
	is, next, from := v.Issuer(id), "chancery issuer show "+string(id), ""
	switch {
	case is.MissingCRLEntries() > 0:
		next, from = "chancery issuer import-crl "+string(id)+" --crl FILE", ": the import of its previous CRL is incomplete"
	case is.Kind == lifecycle.ExternalIssuer:
		next, from = hint.Certify(v, id, "chancery issuer csr "+string(id)), ": the CA above it has to sign one"
	case is.Parent != "":
		if nodes := signersOf(v, is.Parent); len(nodes) > 0 {
			next, from = "chancery status", ": "+string(is.Parent)+" signs it, on "+strings.Join(nodes, " or ")+", which has to be up"
		}
	}
	return authority.Refuse(state.NoCACertificate, next, "this node's instance of %s has no CA certificate yet%s", id, from)
}

// checkIssuerNotRevoked returns a permanent error if ca and the CA certificates of all other signers
// are revoked. Otherwise Apply rejects a revoked ca with a code that sends the client to another node.
func checkIssuerNotRevoked(v *state.View, ca *lifecycle.CACert) error {
	r := ca.Revocation
	if r == nil {
		return nil
	}
	for _, i := range v.Instances(ca.Issuer, ca.Version) {
		if n := v.Node(i.Node); n == nil || !n.Signs() || !i.MaySign(v.Version(ca.Issuer, ca.Version)) {
			continue
		}
		if other := v.CACertByKID(i.KID); other == nil || other.Revocation == nil {
			return nil
		}
	}
	code, next := state.KeyRevoked, "chancery key rotate "+string(ca.Issuer)
	if r.Reason == lifecycle.CertificateHold {
		code, next = state.KeySuspended, "chancery cert release FILE --ca-cert"
		if ca.ParentKID == "" {
			next = hint.ReleaseExternal(ca.Issuer)
		}
	}
	return authority.Refuse(code, next, "%s cannot issue: its CA certificate has been on the CRL since %s (%s)", ca.Issuer, r.At, r.Reason)
}

// signersOf names the nodes whose instances of a key may sign.
func signersOf(v *state.View, id lifecycle.KeyID) (names []string) {
	k := v.Key(id)
	if k == nil || k.Active == 0 {
		return nil
	}
	for _, i := range v.Instances(id, k.Active) {
		if n := v.Node(i.Node); n != nil && i.MaySign(v.Version(id, k.Active)) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}
