package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// NextAlgorithm returns the algorithm of the key's newest version, if that version is not published
// yet and would change the key's algorithm. Otherwise it returns "".
func (r rows) NextAlgorithm(k *lifecycle.Key) lifecycle.Algorithm {
	if next := k.ForVersion(k.Newest).Alg; next != k.Alg {
		if v := r.Version(k.ID, k.Newest); v != nil && awaitsActivation(v) && v.PublishedAt == 0 {
			return next
		}
	}
	return ""
}

// AlgorithmHoldouts returns the required consumers that have not proven that they verify the key's
// NextAlgorithm. They delay the publication, because some libraries reject a whole key set if it has
// one key of an unknown type. A waiver of the version's activation also lets it be published.
func (v *View) AlgorithmHoldouts(k *lifecycle.Key, now lifecycle.Instant) (holdouts []ConsumerStatus) {
	if v.NextAlgorithm(k) == "" {
		return nil
	}
	for _, c := range v.ConsumersOf(k.ID) {
		if h := v.AlgorithmStatus(k, c, now); h != nil {
			holdouts = append(holdouts, *h)
		}
	}
	return holdouts
}

// AlgorithmStatus returns the status of c if it is one of the AlgorithmHoldouts, and otherwise nil.
func (v *View) AlgorithmStatus(k *lifecycle.Key, c *lifecycle.Consumer, now lifecycle.Instant) *ConsumerStatus {
	if c.Class != lifecycle.Required || c.RetiredAt != 0 || v.NextAlgorithm(k) == "" {
		return nil
	}
	h := &ConsumerStatus{Consumer: c, Waiver: c.Waiver(k.ID, k.Newest, lifecycle.GateActivate, now)}
	for _, row := range v.ConfirmationsOf(c.Name, k.ID) {
		switch {
		case !row.Standing(now):
		case v.ProvesNextAlgorithm(k, row):
			h.Have++
		default: // it would break, even if the expected number of instances is reached without it
			h.Still++
		}
	}
	if h.Expect = max(c.Expect, h.Have+h.Still); !h.Blocks() {
		return nil
	}
	return h
}

// ProvesNextAlgorithm reports whether an instance has passed the test of the newest version's
// algorithm. It needs no test if it still trusts a version that has signed with that algorithm, so a
// key can return to its former algorithm at once.
func (v *View) ProvesNextAlgorithm(k *lifecycle.Key, c *lifecycle.Confirmation) bool {
	next := k.ForVersion(k.Newest).Alg
	return c.AlgorithmOf == k.Newest || slices.ContainsFunc(c.Proven, func(kid string) bool {
		ver := v.VersionByKID(kid)
		return ver != nil && ver.ActivatedAt != 0 && k.ForVersion(ver.Number).Alg == next
	})
}

// checkAlgorithmProven refuses to publish a version while it has AlgorithmHoldouts.
func (x *tx) checkAlgorithmProven(k *lifecycle.Key, v *lifecycle.Version) Outcome {
	next := x.NextAlgorithm(k)
	if next == "" || v.Number != k.Newest {
		return Outcome{}
	}
	if holdouts := x.view().AlgorithmHoldouts(k, x.clock); len(holdouts) > 0 {
		return refuse(NotConfirmed, subject(k.ID, v.Number), "%s have not proven that they verify %s; chancery consumer waive lets it pass without one", holdoutNames(holdouts), next)
	}
	return Outcome{}
}

// checkPolicyFitsNewest refuses a policy that a version with another algorithm could not be activated with.
func (x *tx) checkPolicyFitsNewest(k *lifecycle.Key) Outcome {
	if next := k.ForVersion(k.Newest).Alg; next != k.Alg && awaitsActivation(x.Version(k.ID, k.Newest)) {
		if err := k.CheckAlgorithmChange(next); err != nil {
			return refuse(Invalid, string(k.ID), "version %d will have the algorithm %s: %v", k.Newest, next, err)
		}
	}
	return Outcome{}
}

// adoptAlgorithm gives k the algorithm of its active version, and a policy that fits it.
func (x *tx) adoptAlgorithm(k *lifecycle.Key) {
	next := k.ForVersion(k.Active)
	if next == k {
		return
	}
	x.record(Leaf{Kind: EventKeyPolicyChanged, Key: k.ID, Before: strconv.FormatUint(k.PolicyVersion, 10), After: strconv.FormatUint(k.PolicyVersion+1, 10),
		Detail: fmt.Sprintf("version %d changes the algorithm from %s to %s", k.Active, k.Alg, next.Alg)})
	k.AdoptAlgorithm(next.Alg, next.Bits)
}

// narrowDigests applies limit to the DigestPolicy of a key that signs no digests now, so that a move
// to another algorithm does not allow what limit had excluded. It reports whether k has changed.
func (x *tx) narrowDigests(k lifecycle.Key, limit lifecycle.Policy) bool {
	if k.Digests == nil && len(limit.Hashes) == 0 { // limit may lack digests only because the key never had them
		return false
	}
	old := *cmp.Or(k.Digests, &lifecycle.DigestPolicy{Allowed: true})
	now := lifecycle.DigestPolicy{Allowed: limit.Allows(lifecycle.InputDigest), Hashes: old.Hashes}
	if len(limit.Hashes) > 0 {
		if len(now.Hashes) == 0 {
			now.Hashes = lifecycle.Hashes
		}
		now.Hashes = lifecycle.Intersect(now.Hashes, limit.Hashes)
		now.Allowed = now.Allowed && len(now.Hashes) > 0
	}
	if !old.Allowed || sameEncoding(old, now) {
		return false
	}
	k.Digests = &now
	x.putKey(k)
	return true
}

// LostAlgorithm describes how a key differs from its AlgorithmChanged record, or returns "" if it does
// not. Only an operator can repeat the move, because it needs key pairs and the verifiers' proofs.
func (r rows) LostAlgorithm(w *lifecycle.Withdrawal) string {
	k, to := r.Key(w.Key), w.Remaining
	if k == nil || to == nil || to.Alg == "" || k.Alg == to.Alg && k.Bits == to.Bits {
		return ""
	}
	why := fmt.Sprintf("the key had moved to %s, but has %s again", to.Alg.Describe(to.Bits), k.Alg.Describe(k.Bits))
	if next, v := k.ForVersion(k.Newest), r.Version(k.ID, k.Newest); next.Alg == to.Alg && next.Bits == to.Bits && v != nil && awaitsActivation(v) {
		return fmt.Sprintf("%s until version %d is activated", why, k.Newest)
	}
	return why + ": run chancery key rotate with --alg, and add --from-keystores to recover the lost key pairs"
}
