package state

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// EventKeyVerifyOnly records that a policy erases the private keys of a version whose signatures stay valid.
const EventKeyVerifyOnly = "key.verify_only"

func init() { eventRegistry[EventKeyVerifyOnly] = noWithdrawal }

// ErasureDueAt returns when erase_superseded erases a version's private keys, or 0 if it does not. The
// wait starts no earlier than the policy was enabled, so that a mistake can be undone. A recovery may have
// lost the change that disabled it, so it restarts the wait and must be confirmed first.
func (r rows) ErasureDueAt(k *lifecycle.Key, v *lifecycle.Version) lifecycle.Instant {
	switch {
	case !k.Policy.EraseSuperseded, v.State != lifecycle.Deactivated, v.VerifyOnlyAt != 0:
		return 0
	case v.DestroyAt != 0, v.Kept, v.Revocation != nil: // a destruction or an operator decides
		return 0
	case v.Provenance() == lifecycle.Adopted: // it belongs to another program
		return 0
	}
	since := max(v.DeactivatedAt, k.EraseEnabledAt)
	if recovery := r.Cluster().Recovery; recovery != nil {
		if recovery.Held {
			return 0
		}
		since = max(since, recovery.Began.At, recovery.WallTime)
	}
	for n := v.Number + 1; n <= k.Newest; n++ {
		if later := r.Version(k.ID, n); later != nil && later.ActivatedAt != 0 {
			return max(later.ActivatedAt, since).Add(k.Policy.DestroyWait)
		}
	}
	return 0
}

// sampledKIDs returns the kids whose samples must be stored before a version is erased by policy.
func (r rows) sampledKIDs(v *lifecycle.Version) (kids []string) {
	if !r.Key(v.Key).Purpose.HasSamples() {
		return nil
	}
	for _, i := range r.Instances(v.Key, v.Number) {
		if i.Condition == lifecycle.Ready && i.PublishedAt != 0 {
			kids = append(kids, i.KID)
		}
	}
	return kids
}

// SamplesStored reports whether a version has the samples that erase_superseded requires. One that
// cannot be read counts as missing.
func (v *View) SamplesStored(ver *lifecycle.Version) bool {
	for _, kid := range v.sampledKIDs(ver) {
		if signature, err := v.Sample(kid); err != nil || signature == nil {
			return false
		}
	}
	return true
}

// eraseSuperseded checks every condition itself, because its command needs no signature or approval.
func (x *tx) eraseSuperseded(k *lifecycle.Key, old *lifecycle.Version) Outcome {
	name := subject(k.ID, old.Number)
	switch at := x.ErasureDueAt(k, old); {
	case at == 0:
		return refuse(IllegalTransition, name, "the key's policy does not erase this version")
	case x.clock < at:
		return refuse(WaitNotPassed, name, "the waiting period ends at %s", at)
	}
	if o := x.checkNotPaused(k); !o.OK() {
		return o
	}
	for _, kid := range x.sampledKIDs(old) {
		if x.coldGet(TableSamples, kid) == nil {
			return refuse(NotReady, name, "kid %s has no stored sample", kid)
		}
	}
	v := withoutEscrow(old)
	v.VerifyOnlyAt = x.now()
	x.putVersion(v)
	x.record(Leaf{Kind: EventKeyVerifyOnly, Key: k.ID, Version: v.Number, Before: v.State.String(), After: v.State.String()})
	return accepted(k.ID, v.Number)
}

// withoutEscrow copies a version, except for the escrow copy of its private key.
func withoutEscrow(old *lifecycle.Version) lifecycle.Version {
	v := *old
	if old.Shared != nil {
		v.Shared = new(*old.Shared)
		v.Shared.Escrow = nil
	}
	return v
}

// erasesSooner reports whether a policy change enables erase_superseded or shortens its wait. Such a
// change authorizes all later erasures.
func erasesSooner(old, next lifecycle.Policy) bool {
	return next.EraseSuperseded && (!old.EraseSuperseded || next.DestroyWait < old.DestroyWait)
}

// erasureDenial explains why p may not make a policy erase sooner, or returns "".
func erasureDenial(p *lifecycle.Principal, key lifecycle.KeyID, old, next lifecycle.Policy) string {
	if !erasesSooner(old, next) {
		return ""
	}
	if why := cmp.Or(denial(p, permission.KeyPolicy, key), denial(p, permission.KeyDestroy, key)); why != "" {
		return "erase_superseded erases private keys: " + why
	}
	return ""
}

// erasureRule returns the rule for key.destroy if a policy change erases sooner.
func (x *tx) erasureRule(c *command.SetPolicy) *lifecycle.ApprovalRule {
	if k := x.Key(c.Key); k != nil && erasesSooner(k.Policy, c.Policy) {
		return x.keyRule(k, lifecycle.ApproveDestroy)
	}
	return nil
}

// checkNewKeyErasure keeps a new key from enabling erase_superseded without the approvals for it.
func (x *tx) checkNewKeyErasure(k *lifecycle.Key) Outcome {
	rule := cmp.Or(x.keyRule(k, lifecycle.ApprovePolicy), x.keyRule(k, lifecycle.ApproveDestroy))
	if k.Policy.EraseSuperseded && rule != nil {
		return refuse(Invalid, string(k.ID), "erase_superseded needs the approvals for %s: create the key without it, then run chancery key policy set %s", rule.Verb, k.ID)
	}
	return Outcome{}
}
