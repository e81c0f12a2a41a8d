package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// AdmissionHoldouts returns the required consumers that must prove the public key of i before it may
// sign. i was added to an active version, so the activation gate has not covered it.
//
// It returns nil if no other key pair can sign, because waiting would be an outage. Issuers are
// exempt: a CA key signs no CRL before it is admitted, so a consumer of CRLs could never prove it.
func (v *View) AdmissionHoldouts(i *lifecycle.Instance, now lifecycle.Instant) (holdouts []ConsumerStatus) {
	k, ver := v.Key(i.Key), v.Version(i.Key, i.Version)
	if !i.WaitsForLead() || ver.State != lifecycle.Active || !k.Policy.ConfirmActivate || v.Issuer(k.ID) != nil ||
		gateWasOpenedFor(ver, i) || !v.hasSigner(k, ver, now) {
		return nil
	}
	want := gateKIDs{trusted: []string{i.KID}}
	if provable(ver, i, v.Node(i.Node)) {
		want.provable = want.trusted
	}
	for _, c := range v.ConsumersOf(k.ID) {
		if c.Class != lifecycle.Required {
			continue
		}
		if h := v.consumerStatus(c, k.ID, lifecycle.GateActivate, ver.Number, want, now); h.Blocks() {
			holdouts = append(holdouts, h)
		}
	}
	return holdouts
}

// gateWasOpenedFor reports whether an emergency or a skip covers i. Neither covers the nodes that
// join later, because a version can stay active for years.
func gateWasOpenedFor(ver *lifecycle.Version, i *lifecycle.Instance) bool {
	skip := ver.Skips(lifecycle.GateActivate)
	return ver.Emergency && i.IntentAt <= ver.Created.At || skip != nil && i.IntentAt <= skip.At
}

func (v *View) hasSigner(k *lifecycle.Key, ver *lifecycle.Version, now lifecycle.Instant) bool {
	return slices.ContainsFunc(v.Instances(k.ID, ver.Number), func(i *lifecycle.Instance) bool {
		n := v.Node(i.Node)
		return i.MaySign(ver) && n != nil && n.Signs() && n.SealedFor(k.ID) == nil && (k.Issuer == "" || i.Certified(now))
	})
}

func (x *tx) checkAdmissionConfirmed(i *lifecycle.Instance) Outcome {
	if x.Cluster().Format < command.Format7 {
		return Outcome{}
	}
	if holdouts := x.view().AdmissionHoldouts(i, x.clock); len(holdouts) > 0 {
		return refuse(NotConfirmed, subject(i.Key, i.Version), "%s have not proven the public key %s", holdoutNames(holdouts), i.KID)
	}
	return Outcome{}
}

// admitsAtOnce reports whether a key pair that was just published may sign without an AdmitInstance entry.
func (x *tx) admitsAtOnce(k *lifecycle.Key, v *lifecycle.Version, i *lifecycle.Instance) bool {
	return x.mayBeCached(k, v) ||
		k.Policy.Lead == 0 && (x.Cluster().Format < command.Format7 || len(x.view().AdmissionHoldouts(i, x.clock)) == 0)
}

// skipsAdmission reports whether c refers to the new key pairs of an active version that wait for consumers.
func (x *tx) skipsAdmission(c *command.SkipGate, v *lifecycle.Version) bool {
	return c.Gate == lifecycle.GateActivate && x.Cluster().Format >= command.Format7 &&
		slices.ContainsFunc(x.Instances(v.Key, v.Number), func(i *lifecycle.Instance) bool { return len(x.view().AdmissionHoldouts(i, x.clock)) > 0 })
}

// skipAdmission lets the existing key pairs of an active version sign once their lead has passed.
func (x *tx) skipAdmission(c *command.SkipGate, old *lifecycle.Version) Outcome {
	if x.Cluster().Format < command.Format7 {
		return refuse(FormatTooLow, subject(old.Key, old.Number), "skipping the wait for a new node's key pair requires state format %d; until it is raised, use chancery consumer waive", command.Format7)
	}
	v := *old
	v.Skipped = slices.DeleteFunc(slices.Clone(old.Skipped), func(s lifecycle.Skip) bool { return s.Gate == c.Gate })
	return x.recordSkip(c, &v)
}
