package authority

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// remainingCAWarning lists the valid certificates that a CA key of the cluster has left, or returns "".
func remainingCAWarning(v *state.View, spkiHash []byte) (string, error) {
	ca := v.CAByPublicKey(spkiHash)
	if ca == nil || ca.IsRoot() || v.UnrevokedKeyPair(ca.KID) == nil { // the leader revokes the certificates of a revoked key
		return "", nil
	}
	links, err := v.AcceptedLinks(ca, v.Clock())
	var remaining []string
	for _, link := range links {
		parent := "an external CA"
		if signer := link.Parent(); signer != nil {
			parent = string(signer.Issuer)
		}
		if link.Revocation() == nil {
			remaining = append(remaining, fmt.Sprintf("%s from %s", link.Own().ID.Serial, parent))
		}
	}
	if len(remaining) == 0 {
		return "", err
	}
	return fmt.Sprintf("verifiers still accept %s with its other certificates (%s); to revoke them all: %s --reason privilegeWithdrawn --distrust",
		ca.Issuer, strings.Join(slices.Compact(remaining), ", "), hint.RevokeCAKey(v, ca)), err
}

// unknownCertificateWarnings points out that a revoked CA key may have certificates of which the state
// has no trace. Nothing revokes those, and reports do not cover them.
func unknownCertificateWarnings(v *state.View, o state.Outcome) []string {
	recovery := v.Cluster().Recovery
	for _, ca := range v.CACerts(o.Key) {
		var which string
		switch {
		case !slices.Contains(o.Versions, ca.Version):
			continue
		case recovery != nil && v.Version(ca.Issuer, ca.Version).Created.Index <= recovery.Base:
			which = "whose record a recovery has lost"
		case mayHaveImportedParent(v, ca):
			which = "that an imported CA signed outside the cluster"
		default:
			continue
		}
		return []string{fmt.Sprintf("this covers the CA certificates of %s that the cluster has; if there is another one %s, run chancery cert revoke FILE --ca-cert", o.Key, which)}
	}
	return nil
}

func isCACertificate(c *lifecycle.Certificate) bool { return c.CA || c.Profile == lifecycle.ProfileCA }

func (p PresentedCertificate) isCA() bool { return p.Cert != nil && p.Cert.IsCA }

// mayHaveImportedParent reports whether an imported CA may have certified the key of ca. The links do not
// tell, because formats before 8 did not retain a replaced certificate from such a parent.
func mayHaveImportedParent(v *state.View, ca *lifecycle.CACert) bool {
	is := v.Issuer(ca.Issuer)
	hadCertificate := func(i *lifecycle.Instance) bool { return bytes.Contains(is.CertificateBeforeMove(i.KID), i.SPKI) }
	if is.Kind != lifecycle.ExternalIssuer && !slices.ContainsFunc(v.InstancesByKID(ca.KID), hadCertificate) {
		return false
	}
	return slices.ContainsFunc(v.ImportedCAs(), func(other *lifecycle.CACert) bool { return other.KID != ca.KID })
}
