package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// keyPairsRevokedBy returns the key pairs that a certificate revocation has revoked too. Its fence has
// them for as long as the request is remembered.
func keyPairsRevokedBy(v *state.View, o state.Outcome) (pairs []wire.RevokedKeyPair) {
	fence := v.Fence(o.Index)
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
		warning += "; to sign again: " + health.RevocationHint(v, key.ID, op.Reason)
	default:
		warning += "; other nodes keep signing with their own key pairs. To replace it: " + health.SuccessorHint(v, key.ID)
	}
	op.Warnings = append(op.Warnings, warning)
}

// previewKeyPairs adds the effects of key revoke to the plan of a certificate revocation.
func (c *call) previewKeyPairs(op *wire.Operation, p *planned, body *command.RevokeCertificates) error {
	if len(body.Keys) == 0 {
		return nil
	}
	after, err := c.simulate(p.v, body)
	if err != nil {
		return err
	}
	for _, r := range body.Keys {
		pair := wire.RevokedKeyPair{Key: string(r.Key), Version: r.Versions[0]}
		if r.Node != "" {
			pair.Node = nodeName(p.v, r.Node)
		}
		addRevokedKeyPair(op, after, pair)
		change := keyChange{before: p.v, after: after, key: r.Key, versions: r.Versions, node: r.Node, omitJWKS: p.v.Issuer(r.Key) != nil}
		change.effects(p.say)
	}
	first := body.Keys[0]
	if len(body.Keys) > 1 {
		first.Node = ""
	}
	op.BlastRadius = c.blastRadius(p.v, p.v.Key(first.Key), first.Versions, first.Node, first.CompromisedSince)
	return nil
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
