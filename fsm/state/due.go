package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The leader plans rotations with these functions, and Apply uses them to check a step that no
// principal signed.

// RotationDueAt returns when the successor of the active version is prepared, so that its lead has
// passed when the active one is due for replacement. It returns 0 if the key has no schedule.
func RotationDueAt(k *lifecycle.Key, active *lifecycle.Version) lifecycle.Instant {
	if k.Policy.RotateEvery == 0 {
		return 0
	}
	return active.ActivatedAt.Add(k.Policy.RotateEvery - k.Policy.Lead)
}

// RotationInProgress reports whether a version waits for activation, or a suspended successor of the
// active one needs a decision.
func RotationInProgress(active *lifecycle.Version, versions []*lifecycle.Version) bool {
	return slices.ContainsFunc(versions, func(v *lifecycle.Version) bool {
		return v.State == lifecycle.PreActivation || v.State == lifecycle.Suspended && v.Number > active.Number
	})
}

// Replenishes reports whether a version is rotated automatically when it loses holders. That is
// safe only for an intermediate CA of this cluster, because verifiers trust its parent and not its
// public key.
func (r rows) Replenishes(v *lifecycle.Version) bool {
	is := r.Issuer(v.Key)
	return v.Provenance() == lifecycle.Dealt && v.State == lifecycle.Active && is != nil && is.Kind == lifecycle.IssuingIssuer
}

// HolderCount returns how many nodes hold or are about to receive a shared version, and the most
// that any version of its key was given.
func (r rows) HolderCount(v *lifecycle.Version) (left, planned int) {
	for _, old := range r.Versions(v.Key) {
		if old.Shared != nil {
			planned = max(planned, old.Shared.Planned)
		}
	}
	for _, i := range r.Instances(v.Key, v.Number) {
		if i.Condition == lifecycle.Ready || i.Condition == lifecycle.Pending {
			left++
		}
	}
	return left, planned
}

// PlansInstances reports whether a version gets an instance on every signer that joins later.
func PlansInstances(k *lifecycle.Key, v *lifecycle.Version) bool {
	return k.Custody == lifecycle.Distributed && v.Shared == nil && (v.State == lifecycle.PreActivation || v.State == lifecycle.Active)
}

// DestroyedByPolicy reports whether the key's policy destroys a version: it has passed through the
// whole rotation or was rolled back, and no earlier destruction was cancelled.
func (r rows) DestroyedByPolicy(k *lifecycle.Key, v *lifecycle.Version) bool {
	if !k.Policy.DestroyRetired || v.State != lifecycle.Deactivated || !v.Withdrawn || v.Kept || v.Revocation != nil {
		return false
	}
	// Deactivating and unpublishing need no signature, so they alone must not lead to an erasure.
	return !r.requiresSignatures() || v.ActivatedAt == 0 && v.RolledBackAt != 0 ||
		slices.ContainsFunc(r.Versions(v.Key), func(later *lifecycle.Version) bool { return later.Number > v.Number && later.ActivatedAt != 0 })
}
