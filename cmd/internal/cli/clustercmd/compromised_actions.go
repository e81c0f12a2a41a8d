package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// certificateBatch is the number of certificates in one revocation request.
const certificateBatch = 512

// actionKind identifies a step of the incident response in JSON output.
type actionKind string

const (
	quarantineNode     actionKind = "quarantine_node"
	removeNode         actionKind = "remove_node"
	endRenewals        actionKind = "end_renewals"
	revokeKeyPairs     actionKind = "revoke_key_pairs"
	revokeResponders   actionKind = "revoke_responders"
	revokeCertificates actionKind = "revoke_certificates"
	rotateACMESecret   actionKind = "rotate_acme_secret"
	rotateGossipKey    actionKind = "rotate_gossip_key"
	replaceSharedKey   actionKind = "replace_shared_key"
	revokeTokens       actionKind = "revoke_tokens"
	awaitSharedKey     actionKind = "await_shared_key"
)

type action struct {
	kind        actionKind
	subject     string // a node, key or issuer; "" = the cluster
	description string
	run         func() (warnings []string, err error)
}

// containment returns the actions that take the node out of the cluster. They come first, so that
// it receives no new key or secret.
func (in *incident) containment() (actions []action) {
	n := in.node()
	if n.Status == lifecycle.Member || n.DrainedUntil != 0 {
		actions = append(actions, action{quarantineNode, n.Name, "quarantine " + n.Name, func() ([]string, error) {
			return in.await(in.c.Quarantine(in.s.Ctx, n.ID, wire.Quarantine{Reason: in.comment()}, client.Patience(cmdutil.LeaderTimeout)))
		}})
	}
	if n.Status != lifecycle.Removed || !n.Compromised {
		description := "remove " + n.Name + " from the cluster and its CA from the bundle"
		actions = append(actions, action{removeNode, n.Name, description, func() ([]string, error) {
			_, err := in.c.RemoveNode(in.s.Ctx, n.ID, in.removal())
			return in.planWarnings, err
		}})
	}
	// This precedes the listing of certificates, which a later successor would escape.
	if in.exposure.Renewable && !in.s.Bool("keep-certificates") {
		actions = append(actions, action{endRenewals, n.Name, "stop the certificates that stem from " + n.Name + " from renewing themselves", func() ([]string, error) {
			_, err := in.c.RevokeSources(in.s.Ctx, wire.RevokeSources{Sources: []lifecycle.Source{lifecycle.NodeID(n.ID).Source()}}, client.Patience(cmdutil.LeaderTimeout))
			return nil, err
		}})
	}
	return actions
}

func (in *incident) removal() wire.RemoveNode {
	return wire.RemoveNode{Lost: in.s.Bool("lost"), Reason: in.comment(), Compromised: true}
}

func (in *incident) comment() string {
	return cmp.Or(in.s.String("reason"), "node "+in.node().Name+" was compromised")
}

// cleanup returns the actions that revoke or rotate what the node held. The waits for new key
// versions come last, so that they delay no revocation.
func (in *incident) cleanup() []action {
	replacements, waits := in.sharedKeyActions()
	return slices.Concat(in.keyPairActions(), in.responderActions(), in.secretActions(), in.certificateActions(), replacements, in.tokenActions(), waits)
}

func (in *incident) keyPairActions() (actions []action) {
	n := in.node()
	for _, k := range in.exposure.Keys {
		if len(k.Unrevoked) == 0 {
			continue
		}
		what := "key pair"
		if len(k.KeyPairs) == 0 {
			what = "copy"
		}
		actions = append(actions, action{revokeKeyPairs, k.Key, fmt.Sprintf("revoke %s's %s of %s", n.Name, what, versionList(k.Key, k.Unrevoked)), func() ([]string, error) {
			return in.await(in.c.Revoke(in.s.Ctx, k.Key, wire.Revoke{Node: n.ID, KeepShared: true, Reason: lifecycle.KeyCompromise, CompromisedSince: in.since, Comment: in.comment()}))
		}})
	}
	return actions
}

func (in *incident) responderActions() []action {
	if len(in.exposure.Responders) == 0 {
		return nil
	}
	description := "revoke " + output.Count(len(in.exposure.Responders), "OCSP responder certificate")
	return []action{{revokeResponders, in.node().Name, description, func() (warnings []string, err error) {
		serials := map[string][]string{}
		for _, r := range in.exposure.Responders {
			serials[r.Issuer] = append(serials[r.Issuer], r.Serial)
		}
		for _, issuer := range output.SortedKeys(serials) {
			more, err := in.revokeSerials(issuer, serials[issuer], lifecycle.KeyCompromise)
			if warnings = append(warnings, more...); err != nil {
				return warnings, err
			}
		}
		return warnings, nil
	}}}
}

// certificateActions revokes what the node issued. Otherwise the attacker could renew a forged
// certificate on another node. A compromise reason would also block the holders' own keys.
func (in *incident) certificateActions() (actions []action) {
	if in.s.Bool("keep-certificates") {
		return nil
	}
	for _, issuer := range output.SortedKeys(in.certificates) {
		serials := in.certificates[issuer]
		description := fmt.Sprintf("revoke %s that %s issued for %s", output.Count(len(serials), "certificate"), in.node().Name, issuer)
		actions = append(actions, action{revokeCertificates, issuer, description, func() ([]string, error) {
			return in.revokeSerials(issuer, serials, lifecycle.PrivilegeWithdrawn)
		}})
	}
	return actions
}

func (in *incident) revokeSerials(issuer string, serials []string, reason lifecycle.Reason) (warnings []string, err error) {
	var last *wire.Operation
	for batch := range slices.Chunk(serials, certificateBatch) {
		op, err := cmdutil.RevokeCertificates(in.s.Ctx, in.c, wire.RevokeCertificates{Issuer: issuer, Serials: batch, Reason: reason,
			InvalidityAt: in.since, Comment: in.comment(), CA: true, Exact: true})
		switch {
		case wire.CodeOf(err) == wire.CertificateRevoked: // along with another certificate of the same key
		case err != nil:
			return nil, err
		case op.Status == wire.PendingApproval:
			return nil, operation.PendingApprovalError(op)
		default:
			last = op
		}
	}
	if last == nil {
		return nil, nil
	}
	return in.await(last, nil)
}

func (in *incident) secretActions() (actions []action) {
	if in.exposure.ACMESecret {
		actions = append(actions, action{rotateACMESecret, "", "rotate the ACME secret, which cancels pending orders and unused bindings", func() ([]string, error) {
			return in.await(in.c.RotateACMESecret(in.s.Ctx, true))
		}})
	}
	if in.exposure.GossipKey {
		actions = append(actions, action{rotateGossipKey, "", "rotate the gossip key", func() ([]string, error) {
			return in.await(in.c.RotateGossipKey(in.s.Ctx))
		}})
	}
	return actions
}

// replaceableKeys returns the shared keys that are still trusted. A root needs a new root instead.
func (in *incident) replaceableKeys() []wire.ExposedKey {
	return slices.DeleteFunc(slices.Clone(in.exposure.Keys), func(k wire.ExposedKey) bool { return len(k.Shared) == 0 || k.Root })
}

func (in *incident) sharedKeyActions() (actions, waits []action) {
	if !in.s.Bool("replace-shared-keys") {
		return nil, nil
	}
	for _, k := range in.replaceableKeys() {
		description, signs := "revoke shared key "+versionList(k.Key, k.Shared)+" on every node", slices.Contains(k.Shared, k.Active)
		var replacement *wire.Operation
		if signs {
			description += ", and generate a new version"
			waits = append(waits, action{awaitSharedKey, k.Key, "wait until the new version of " + k.Key + " is active", func() ([]string, error) {
				return nil, in.awaitActive(replacement)
			}})
		}
		actions = append(actions, action{replaceSharedKey, k.Key, description, func() ([]string, error) {
			if !signs {
				return in.await(in.c.Revoke(in.s.Ctx, k.Key, wire.Revoke{Versions: k.Shared, Reason: lifecycle.KeyCompromise, CompromisedSince: in.since, Comment: in.comment()}))
			}
			op, err := in.c.Replace(in.s.Ctx, k.Key, wire.Replace{Emergency: true, Versions: k.Shared, Reason: lifecycle.KeyCompromise, CompromisedSince: in.since, Comment: in.comment()})
			if err == nil {
				replacement = op
			}
			return in.await(op, err)
		}})
	}
	return actions, waits
}

// awaitActive waits as `key replace` does, for at most the command's timeout. op is nil if the
// replacement failed.
func (in *incident) awaitActive(op *wire.Operation) error {
	if op == nil {
		return errors.New("the request to replace the key failed")
	}
	parent := in.s.Ctx
	ctx, cancel := context.WithTimeout(parent, in.s.Timeout)
	defer cancel()
	in.s.Ctx = ctx
	defer func() { in.s.Ctx = parent }()
	return operation.FinishWith(in.s, func(*wire.Operation) error { return nil }, op, nil, wire.Activated)
}

// otherTokens returns the exposed tokens except the caller's, which a rerun needs.
func (in *incident) otherTokens() []wire.ExposedToken {
	return slices.DeleteFunc(slices.Clone(in.exposure.Tokens), func(t wire.ExposedToken) bool { return t.Own })
}

func (in *incident) tokenActions() []action {
	tokens := in.otherTokens()
	if !in.s.Bool("revoke-tokens") || len(tokens) == 0 {
		return nil
	}
	return []action{{revokeTokens, "", "revoke " + describeTokens(tokens), func() ([]string, error) {
		var compromised []wire.ExposedToken
		for _, t := range tokens {
			// Revoking a source of the caller's token as compromised would revoke that token too, and
			// the replacements that were created with it.
			if !t.SourceOfOwn {
				compromised = append(compromised, t)
			} else if _, err := in.await(in.c.RevokeToken(in.s.Ctx, t.ID)); err != nil {
				return nil, fmt.Errorf("token %s: %w", t.ID, err)
			}
		}
		return in.revokeAsCompromised(compromised)
	}}}
}

// revokeAsCompromised revokes tokens along with what was derived from them.
func (in *incident) revokeAsCompromised(tokens []wire.ExposedToken) (warnings []string, _ error) {
	for batch := range slices.Chunk(tokens, command.MaxSources) {
		var request wire.RevokeSources
		for _, t := range batch {
			request.Sources = append(request.Sources, lifecycle.FromToken.Of(t.ID))
		}
		more, err := in.await(in.c.RevokeSources(in.s.Ctx, request))
		if warnings = append(warnings, more...); err != nil {
			return warnings, err
		}
	}
	return warnings, nil
}

// await waits until every node enforces a change, and until it is on the CRLs that it affects.
func (in *incident) await(op *wire.Operation, err error) (warnings []string, _ error) {
	if err != nil {
		return nil, err
	}
	if op.Fenced != nil && !op.Has(wire.Fenced) {
		ctx, cancel := context.WithTimeout(in.s.Ctx, in.s.Timeout)
		defer cancel()
		if _, err := in.c.WaitFor(ctx, op.RequestID, wire.Fenced, nil); err != nil {
			return nil, err
		}
	}
	if op.AwaitsCRL() { // a late CRL must not keep the action from its next step
		in.unpublished = cmp.Or(in.unpublished, operation.AwaitSignableCRL(in.s, op))
	}
	return op.Warnings, nil
}
