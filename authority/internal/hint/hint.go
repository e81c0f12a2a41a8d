// Package hint has the next commands that both health and the packages around it suggest.
package hint

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Ceremony is health.CeremonyHint.
const Ceremony = "chancery ceremony request --out FILE"

// Certify returns how an external issuer gets a CA certificate. csr is the command for a cluster
// without a kit.
func Certify(v *state.View, issuer lifecycle.KeyID, csr string) string {
	switch {
	case !v.CertifiedByCeremony(issuer):
		return csr
	case len(v.ParentCRLs()) == 0: // before the first ceremony, the kit is only a guess
		return Ceremony + "; without a kit: " + csr
	}
	return Ceremony
}

// Recertify returns how an issuer gets a CA certificate that follows its settings.
func Recertify(v *state.View, is *lifecycle.Issuer) string {
	if is.Kind == lifecycle.ExternalIssuer {
		return Certify(v, is.Name, "chancery issuer csr "+string(is.Name))
	}
	return "chancery key rotate " + string(is.Name)
}

// Release returns how to end a hold in the current link of a CA key.
func Release(v *state.View, kid string) string {
	link := v.CurrentLink(v.CACertByKID(kid))
	if top := link.Top(); link.Signer != nil && top.Revocation != nil {
		return fmt.Sprintf("chancery cert release %s --ca-cert", top.ID.Serial)
	}
	return fmt.Sprintf("have its parent release it, then run chancery issuer import-crl %s --parent --crl FILE", link.CA.Issuer)
}

// RevokeCAKey returns the command that revokes only the key of ca, without the reason.
func RevokeCAKey(v *state.View, ca *lifecycle.CACert) string {
	return RevokeKeyPair(v, v.Version(ca.Issuer, ca.Version), ca.KID)
}

// RevokeKeyPair returns the command that revokes only one key pair of a version, without the reason.
func RevokeKeyPair(v *state.View, ver *lifecycle.Version, kid string) string {
	if v.HasOneKeyPair(ver) {
		return fmt.Sprintf("chancery key revoke %s --version %d", ver.Key, ver.Number)
	}
	return fmt.Sprintf("chancery key revoke %s --instance=%s", ver.Key, kid)
}

// Share returns how a node gets a copy of a version. share is the command for a cluster without a kit.
func Share(v *state.View, ver *lifecycle.Version, share string) string {
	if v.SharedByCeremony(ver) {
		return Ceremony
	}
	return share
}

// Successor implements health.SuccessorHint.
func Successor(v *state.View, key lifecycle.KeyID) string {
	if is := v.Issuer(key); is == nil || is.Kind != lifecycle.RootIssuer {
		return "chancery key rotate " + string(key)
	}
	for _, child := range v.Issuers() {
		if child.Parent == key {
			return MoveToNewRoot(child.Name)
		}
	}
	return "unless it has a successor, " + createRoot
}

const createRoot = "create a new root: chancery issuer create NEW_ROOT --root --owner OWNER --reason TEXT"

// MoveToNewRoot returns how an issuer continues after its root was retired.
func MoveToNewRoot(issuer lifecycle.KeyID) string {
	return fmt.Sprintf("%s, then chancery issuer move %s --parent NEW_ROOT", createRoot, issuer)
}

// ReplaceRoot is the hint for an imported root that is about to expire.
const ReplaceRoot = `follow "Replace a root": docs/guides/ca-migration.md#replace-a-root`

// ExtendRoot is the alternative to ReplaceRoot that keeps the root's key.
const ExtendRoot = `follow "Extend a root" to keep its key: docs/guides/ca-migration.md#extend-a-root`

// ExtendOutsideRoot is ExtendRoot for the root above an external issuer. That issuer accepts a root only
// together with its own certificate.
func ExtendOutsideRoot(issuer lifecycle.KeyID) string {
	return fmt.Sprintf("have it re-signed, and import the issuer's certificate followed by the new root: chancery issuer import %s --file FILE; "+
		"see docs/guides/ca-migration.md#extend-an-external-root", issuer)
}

// UseNow implements signing.UseNow.
func UseNow(key lifecycle.KeyID) string {
	return fmt.Sprintf("if that is too late: chancery key rotate %s, then chancery key activate %s --early --comment TEXT", key, key)
}

// RenewRoot returns what to do before ca.FirstExpiry of a root.
func RenewRoot(is *lifecycle.Issuer, ca *lifecycle.CACert, now lifecycle.Instant) string {
	distribute := fmt.Sprintf("redistribute the re-signed root to every verifier: chancery issuer show %s --roots FILE", is.Name)
	switch {
	case ca.FirstExpiry(now) < ca.NotAfter:
		return distribute
	case is.IsImported(ca.Version):
		return ExtendRoot
	}
	return fmt.Sprintf("after %s, %s", ca.NotBefore+(ca.NotAfter-ca.NotBefore)/2, distribute)
}
