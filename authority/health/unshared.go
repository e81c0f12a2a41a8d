package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const codeKeyNotShared Code = "key_not_shared" // a notice if the key stores cannot share the key

// unsharedKey reports a key that verifiers pin, and that depends on single nodes although nobody chose
// that. Without a kit it reports nothing, because the missing kit has to be fixed first.
func (c Cluster) unsharedKey(k *lifecycle.Key) (problems, notices []Problem) {
	if c.View.Cluster().EscrowKey() == nil || !k.Purpose.IsPinned(k.Issuer) || report.Ended(c.View.Versions(k.ID)) {
		return nil, nil
	}
	found := func(hint, format string, args ...any) []Problem {
		return []Problem{{Code: codeKeyNotShared, Key: k.ID, Hint: hint, Message: fmt.Sprintf(format, args...)}}
	}
	const risk = "so the loss of a node or a restore loses a key pair that verifiers depend on"
	active := c.View.Version(k.ID, k.Active)
	switch {
	case k.Custody != lifecycle.Shared && c.choseNotToShare(k):
		return nil, nil
	case k.Custody != lifecycle.Shared:
		if obstacle := c.View.SharingObstacle(k.Alg); obstacle != "" {
			return nil, found("back up each key store with its vendor's tools", "%s has %s custody and no escrow copy, because %s", k.ID, k.Custody, obstacle)
		}
		return found(c.shareByRotationHint(k), "%s has %s custody and no escrow copy, %s", k.ID, k.Custody, risk), nil
	case active == nil:
		return nil, nil
	case active.Shared == nil:
		hint := fmt.Sprintf("wait for its rotation: chancery rotation show %s; or, once verifiers have the new public key: %s", k.ID, activateEarlyHint(k))
		return found(hint, "%s still signs with version %d, which is not shared, %s", k.ID, active.Number, risk), nil
	}
	if parent := c.unsharedFormerParent(k, active); parent != nil {
		return found("once verifiers trust the current version of "+string(parent.Key)+": "+rotateHint(k),
			"%s is certified by %s version %d, which is not shared, %s", k.ID, parent.Key, parent.Number, risk), nil
	}
	return nil, nil
}

// choseNotToShare reports whether the custody of a key that is not shared is deliberate. Singleton
// custody was the default only for roots.
func (c Cluster) choseNotToShare(k *lifecycle.Key) bool {
	explicitSingleton := k.Custody == lifecycle.Singleton && k.Purpose != lifecycle.ForCertificate
	return k.DeclinedSharing || explicitSingleton || len(k.Policy.Require) > 0
}

func (c Cluster) shareByRotationHint(k *lifecycle.Key) string {
	hint := rotateHint(k) + " --custody shared"
	if c.View.Version(k.ID, k.Newest).State == lifecycle.PreActivation {
		return "when its pending version is active: " + hint
	}
	switch is := c.View.Issuer(k.ID); {
	case is == nil:
		return fmt.Sprintf("%s; then give its verifiers the new public key: chancery key export %s", hint, k.ID)
	case is.Kind == lifecycle.RootIssuer:
		return fmt.Sprintf("%s; then give its verifiers the new root: chancery issuer show %s --roots FILE", hint, k.ID)
	}
	return hint
}

// unsharedFormerParent returns the version that certified an issuing CA's active version, if the parent
// has since replaced that version with a shared one. Only a rotation moves the CA below the new version.
func (c Cluster) unsharedFormerParent(k *lifecycle.Key, active *lifecycle.Version) *lifecycle.Version {
	is, ca := c.View.Issuer(k.ID), c.View.CACertByKID(active.Shared.KID)
	if is == nil || is.Kind != lifecycle.IssuingIssuer || ca == nil || k.Newest != k.Active {
		return nil
	}
	signer := c.View.CurrentLink(ca).Parent()
	if signer == nil {
		return nil
	}
	former := c.View.Version(signer.Issuer, signer.Version)
	current := c.View.Version(signer.Issuer, c.View.Key(signer.Issuer).Active)
	if former.Shared != nil || current == nil || current.Shared == nil {
		return nil
	}
	return former
}

func activateEarlyHint(k *lifecycle.Key) string {
	return fmt.Sprintf("chancery key activate %s --early --comment TEXT", k.ID)
}
