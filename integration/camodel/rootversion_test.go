package camodel

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// This file has the operations and rules for the rotation of a root, which must move no CA.

// rootRotation is the run of steps that some histories have in addition.
const rootRotation = "rotate-root rotate-below-root move-to-active-root"

func (w *world) parentOf(is *issuer) *issuer {
	return w.issuers[slices.IndexFunc(w.issuers, func(parent *issuer) bool { return parent.Name == is.Parent })]
}

// pickBelowRoot selects an issuer whose parent is a root that has at least some versions.
func (w *world) pickBelowRoot(versions uint64) *issuer {
	return pick(w, "issuer", filter(w.issuers, func(is *issuer) bool {
		return is.Kind == lifecycle.IssuingIssuer && w.parentOf(is).Kind == lifecycle.RootIssuer && len(w.keysOf(w.parentOf(is), versions)) > 0
	})...)
}

func (w *world) rotateRoot() bool { return w.rotateIssuer(w.parentOf(w.pickBelowRoot(1))) }

func (w *world) rotateBelowRoot() bool { return w.rotateIssuer(w.pickBelowRoot(2)) }

// moveToActiveRoot requires that the active version of a root certifies a CA that is moved to that root.
func (w *world) moveToActiveRoot() bool {
	is := w.pickBelowRoot(2)
	root := w.parentOf(is)
	if w.format < command.Format10 || !w.moveBelow(is, root) {
		return false
	}
	w.catchUp()
	for _, k := range filter(w.activeKeys(is), w.mustIssue) {
		if !k.current.signer.inState(lifecycle.Active) {
			broken("move-ignored", "%s was moved to %s, but %s still certifies %s", is, root, k.current.signer, k)
		}
	}
	return true
}

// keptRoot returns the key that must certify an issuer although its root has rotated, or nil. Anything
// that has happened to that key, or an expiry that is near, permits the active version instead.
func (w *world) keptRoot(is *issuer) *caKey {
	if w.format < command.Format10 || len(is.certifiers) != 1 {
		return nil
	}
	k := is.certifiers[0]
	isRoot := k.issuer != nil && k.issuer.Name == is.Parent && k.issuer.Kind == lifecycle.RootIssuer
	if !isRoot || k.disturbed || k.retired || k.suspected || !k.inState(lifecycle.Deactivated) {
		return nil
	}
	later := w.clock.Now().Add(31 * day)
	hasCertificate := slices.ContainsFunc(w.keysOf(is, 0), func(own *caKey) bool {
		return own.current != nil && own.current.signer == k && later.Before(own.current.NotAfter)
	})
	if !hasCertificate || !later.Before(k.current.NotAfter) {
		return nil
	}
	return k
}

// checkRootVersion requires that a new CA certificate is from the root version that signed the earlier ones.
func (w *world) checkRootVersion(c *certificate) {
	is := c.key.issuer
	if is == nil || is.Kind != lifecycle.IssuingIssuer || c.signer.issuer == nil || c.signer.issuer.Name != is.Parent {
		return
	}
	if kept := w.keptRoot(is); kept == c.signer {
		w.done["keeps-root-version"] = true
	} else if kept != nil {
		broken("root-changed", "%s has signed %s, although verifiers may trust only %s, and %s was not moved", c.signer, c, kept, is)
	}
	if !slices.Contains(is.certifiers, c.signer) {
		is.certifiers = append(is.certifiers, c.signer)
	}
}
