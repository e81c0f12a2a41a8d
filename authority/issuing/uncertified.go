package issuing

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// noCACertificate refuses to issue with an instance that has no CA certificate, and names who makes
// it: in an emergency that may be a node that is down.
func noCACertificate(v *state.View, id lifecycle.KeyID) error {
	is, next, from := v.Issuer(id), "chancery issuer show "+string(id), ""
	var retryAfter time.Duration
	switch {
	case is.MissingCRLEntries() > 0:
		next, from = "chancery issuer import-crl "+string(id)+" --crl FILE", ": the import of its previous CRL is incomplete"
	case is.Kind == lifecycle.ExternalIssuer:
		next, from = hint.Certify(v, id, "chancery issuer csr "+string(id)), ": the CA above it has to sign one"
		if v.CertifiedByCeremony(id) {
			from += ", in a ceremony if that is the kit's root"
		}
		if !slices.ContainsFunc(v.CACerts(id), func(ca *lifecycle.CACert) bool { return ca.Version == v.Key(id).Active }) {
			retryAfter = time.Minute // no node can issue until an admin acts
		}
	case is.Parent != "":
		if revoked := revokedAbove(v, is.Parent); revoked != nil {
			return authority.Refuse(state.KeyRevoked, "chancery status reports what "+string(revoked.CA.Issuer)+" needs",
				"%s cannot get a CA certificate: %s, a CA in its chain, was revoked or put on hold at %s", id, revoked.CA.Issuer, revoked.At)
		}
		version := calimits.CertifyingVersion(v, is, nil, v.Clock())
		if nodes := signersOf(v, is.Parent, version); len(nodes) > 0 {
			next, from = "chancery status", ": "+string(is.Parent)+" signs it, on "+strings.Join(nodes, " or ")+", which has to be up"
		}
		if version < activeVersion(v, is.Parent) {
			next = fmt.Sprintf("it waits for version %d of %s; once verifiers trust the active version, run: chancery issuer move %s --parent %s",
				version, is.Parent, id, is.Parent)
		}
	}
	return &authority.Refusal{Code: state.NoCACertificate, Hint: next, RetryAfter: retryAfter,
		Message: fmt.Sprintf("this node's instance of %s has no CA certificate yet%s", id, from)}
}

// revokedAbove returns a revoked CA if every key pair of a parent's active version has one in its chain.
func revokedAbove(v *state.View, parent lifecycle.KeyID) (revoked *state.RevokedCA) {
	for _, i := range v.Instances(parent, v.Key(parent).Active) {
		if revoked = v.RevokedInChain(v.CACert(parent, i.Version, i.Node)); revoked == nil {
			return nil
		}
	}
	return revoked
}

// signersOf names the nodes whose instances of a version may certify a CA.
func signersOf(v *state.View, id lifecycle.KeyID, version uint64) (names []string) {
	for _, i := range v.Instances(id, version) {
		if n := v.Node(i.Node); n != nil && i.MayCertifyCAs(v.Version(id, version)) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}
