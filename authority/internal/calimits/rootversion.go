package calimits

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// lastRenewal is how long before a chain expires an issuer leaves a root version that cannot extend it.
// Holders need that time to renew their certificates.
const lastRenewal = 30 * lifecycle.Day

// CertifyingVersion returns the version of an issuer's parent that signs the next certificate of one of
// its keys, or 0 if none does. have is that key's certificate, or nil for a new key.
//
// It is the parent's active version, unless the parent is a root. Verifiers may trust only the root version
// that has certified the issuer so far, so that one continues until the issuer is moved, or until staying
// would stop the issuer.
func CertifyingVersion(v *state.View, is *lifecycle.Issuer, have *lifecycle.CACert, now lifecycle.Instant) uint64 {
	parent := v.Key(is.Parent)
	if parent == nil {
		return 0
	}
	if parent.Active == 0 || !v.KeepsCAsAfterRotation(is.Parent) {
		return parent.Active
	}
	current := currentCertificate(v, is, have, now)
	if current == nil {
		return parent.Active
	}
	root := v.Version(is.Parent, max(v.CurrentLink(current).Parent().Version, is.RootVersion))
	if v.DeactivatedByRequest(root) {
		return parent.Active
	}
	holders := rootHolders(v, root, now)
	signs := func(i *lifecycle.Instance) bool { return i.MayCertifyCAs(root) && v.Node(i.Node).Signs() }
	if slices.ContainsFunc(holders, signs) {
		return root.Number
	}
	// A suspension or a quarantine may end, whereas a change of the root cannot be undone.
	mayReturn := len(holders) > 0 && (root.MayCertifyCAs() || root.State == lifecycle.Suspended)
	if mayReturn && !expiresSoon(current, now) {
		return root.Number
	}
	return parent.Active
}

// currentCertificate returns the certificate that shows which version of its parent an issuer depends on:
// have, or else one of its active version, or else one of its newest. It returns nil if the parent has
// signed no unexpired one.
func currentCertificate(v *state.View, is *lifecycle.Issuer, have *lifecycle.CACert, now lifecycle.Instant) *lifecycle.CACert {
	signed := slices.DeleteFunc(v.CACerts(is.Name), func(ca *lifecycle.CACert) bool {
		signer := v.CurrentLink(ca).Parent()
		return signer == nil || signer.Issuer != is.Parent || now > ca.NotAfter
	})
	var found *lifecycle.CACert
	active := v.Key(is.Name).Active
	for _, ca := range signed {
		if have != nil && ca.KID == have.KID {
			return ca
		}
		if found == nil || ca.Version == active || (found.Version != active && ca.Version > found.Version) {
			found = ca
		}
	}
	return found
}

// rootHolders returns the remaining key pairs of a root version that verifiers will accept for some time.
func rootHolders(v *state.View, root *lifecycle.Version, now lifecycle.Instant) []*lifecycle.Instance {
	return slices.DeleteFunc(v.Instances(root.Key, root.Number), func(i *lifecycle.Instance) bool {
		if i.Condition != lifecycle.Ready || v.Node(i.Node).Status == lifecycle.Removed {
			return true
		}
		ca := v.CACert(root.Key, root.Number, i.Node)
		return ca == nil || !v.CATrusted(ca, now) || v.RevokedInChain(ca) != nil || expiresSoon(ca, now)
	})
}

// expiresSoon reports whether a CA certificate is far beyond its renewal, which is due at half of its lifetime.
func expiresSoon(ca *lifecycle.CACert, now lifecycle.Instant) bool {
	lifetime := lifecycle.Milliseconds(ca.NotAfter - ca.NotBefore)
	return now.Add(min(lastRenewal, lifetime/4)) > ca.NotAfter
}
