package api

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// keyPairsRevokedBy returns the key pairs that a certificate revocation has revoked too. Its fence has
// them for as long as the request is remembered.
func keyPairsRevokedBy(v *state.View, o state.Outcome) []wire.RevokedKeyPair {
	return keyPairsIn(v.Fence(o.Index))
}

// keyPairsIn returns the key pairs that a fence is about. The fence may be nil.
func keyPairsIn(fence *lifecycle.Fence) (pairs []wire.RevokedKeyPair) {
	if fence == nil {
		return nil
	}
	for _, f := range fence.Parts() {
		if f.Cause == state.EventKeyRevoked || f.Cause == state.EventInstanceCompromised {
			pairs = append(pairs, wire.RevokedKeyPair{Key: string(f.Key), Version: f.Versions[0], Node: f.Subject})
		}
	}
	return pairs
}

// asKeyRevocation returns the outcome that key revoke would have had for a key pair.
func asKeyRevocation(o state.Outcome, pair wire.RevokedKeyPair) state.Outcome {
	return state.Outcome{Index: o.Index, Key: lifecycle.KeyID(pair.Key), Versions: []uint64{pair.Version}}
}

// withKeyPairs adds the key pairs to what verifiers must drop, unless a CA certificate already stands for one.
func withKeyPairs(v *state.View, revoked health.Revocations, o state.Outcome, pairs []wire.RevokedKeyPair) health.Revocations {
	for _, pair := range pairs {
		for _, keys := range health.RevokedKeysOf(v, asKeyRevocation(o, pair)) {
			same := func(r state.Revoked) bool {
				return r.CertIndex == 0 && r.Key == keys.Key && slices.Equal(r.KIDs, keys.KIDs)
			}
			if !slices.ContainsFunc(revoked, same) {
				revoked = append(revoked, keys)
			}
		}
	}
	return revoked
}

// addRevokedKeyPair reports a revoked key pair, and how to get a working one. v is the state after the revocation.
func addRevokedKeyPair(op *wire.Operation, v *state.View, pair wire.RevokedKeyPair) {
	op.RevokedKeyPairs = append(op.RevokedKeyPairs, pair)
	verb := "also revoked"
	if op.Plan {
		verb = "would also revoke"
	}
	what := fmt.Sprintf("version %d of the key %s", pair.Version, pair.Key)
	if pair.Node != "" {
		what = pair.Node + "'s key pair of " + what
	}
	warning := fmt.Sprintf("this %s %s, because its own certificate is compromised", verb, what)
	switch key := v.Key(lifecycle.KeyID(pair.Key)); {
	case key.Active != 0 && key.Active != pair.Version:
	case len(v.Holders(key.ID, key.Active)) == 0:
		warning += "; to sign again: " + health.RevocationHint(v, key.ID, cmp.Or(op.Reason, lifecycle.KeyCompromise))
	default:
		warning += "; other nodes keep signing with their own key pairs. To replace it: " + health.SuccessorHint(v, key.ID)
	}
	op.Warnings = append(op.Warnings, warning)
}

// describeStopped lists the key pairs and the logins that a revocation of certificates stops. v is the
// state after it, and fence is its fence or nil.
func describeStopped(op *wire.Operation, v *state.View, fence *lifecycle.Fence) {
	if fence == nil {
		return
	}
	for _, pair := range keyPairsIn(fence) {
		addRevokedKeyPair(op, v, pair)
	}
	effect := "can no longer"
	if op.Plan {
		effect = "would no longer be able to"
	}
	for _, f := range fence.Parts() {
		if f.Cause != state.EventPrincipalChanged || slices.Contains(op.BlockedLogins, f.Subject) {
			continue
		}
		op.BlockedLogins = append(op.BlockedLogins, f.Subject)
		op.Warnings = append(op.Warnings, fmt.Sprintf("%s %s log in with the compromised key, or with the tokens that it got with that key; "+
			"to give it a new one: chancery principal grant %[1]s --cert-of FILE", f.Subject, effect))
	}
}

// reportStopped is describeStopped for a revocation that took effect.
func (*call) reportStopped(op *wire.Operation, done applied) {
	describeStopped(op, done.v, done.v.Fence(done.outcome.Index))
}

// previewStopped is describeStopped for a plan. It adds the effects that key revoke would show.
func previewStopped[B command.Body](c *call, op *wire.Operation, p *planned, body B) error {
	if p.fence == nil {
		return nil
	}
	after, err := c.simulate(p.v, body)
	if err != nil {
		return err
	}
	describeStopped(op, after, p.fence)
	for _, revoke := range revocationsIn(after, p.fence) {
		if !access.Decide(p.v.Principal(c.caller.Principal), permission.KeyRead, revoke.Key).Allowed {
			continue
		}
		change := keyChange{before: p.v, after: after, key: revoke.Key, versions: revoke.Versions, node: revoke.Node, omitJWKS: p.v.Issuer(revoke.Key) != nil}
		change.effects(p.say)
		if op.BlastRadius == nil {
			op.BlastRadius = c.blastRadius(p.v, p.v.Key(revoke.Key), revoke.Versions, revoke.Node, revoke.CompromisedSince)
		}
	}
	if op.BlastRadius == nil && len(op.RevokedKeyPairs) > 0 {
		op.BlastRadius = &wire.BlastRadius{Consumers: []wire.Dependent{}, Unknown: []string{"you may not read the revoked keys"}}
	}
	return nil
}

// revocationsIn returns the command with which key revoke would have revoked each key pair in a fence.
// v is the state after the fence's entry.
func revocationsIn(v *state.View, fence *lifecycle.Fence) (revocations []command.Revoke) {
	for _, pair := range keyPairsIn(fence) {
		revoke := command.Revoke{Key: lifecycle.KeyID(pair.Key), Versions: []uint64{pair.Version}}
		r := v.Version(revoke.Key, pair.Version).Revocation
		for _, i := range v.Instances(revoke.Key, pair.Version) {
			if pair.Node != "" && nodeName(v, i.Node) == pair.Node && i.Revocation != nil {
				revoke.Node, r = i.Node, i.Revocation
			}
		}
		if r != nil {
			revoke.Reason, revoke.CompromisedSince = r.Reason, r.CompromisedSince
			revocations = append(revocations, revoke)
		}
	}
	return revocations
}

// warnOfDistrust adds key revoke's warning about the certificates below each CA key that a change
// revokes. change is nil for a repeated request.
func (c *call) warnOfDistrust(op *wire.Operation, before *state.View, change command.Body) {
	body, ok := change.(*command.RevokeCertificates)
	if !ok {
		return
	}
	for _, r := range body.Keys {
		ofKey := wire.Operation{Key: string(r.Key), Versions: r.Versions, Committed: op.Committed}
		c.describeDistrust(&ofKey, before, &r)
		op.Warnings = append(op.Warnings, ofKey.Warnings...)
	}
}
