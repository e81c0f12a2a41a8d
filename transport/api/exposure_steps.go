package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func manualStep(command, format string, args ...any) wire.ManualStep {
	return wire.ManualStep{Description: fmt.Sprintf(format, args...), Command: command}
}

// keySteps returns what the operator must do about the keys of a compromised node.
func (c *call) keySteps(n *lifecycle.Node, keys []wire.ExposedKey) (steps []wire.ManualStep) {
	v := c.snap.View
	for _, e := range keys {
		k := v.Key(lifecycle.KeyID(e.Key))
		is := v.Issuer(k.ID)
		if e.Root && len(e.KeyPairs)+len(e.Shared) > 0 {
			steps = append(steps, manualStep("", "Replace the root CA %s in every trust store, because the attacker can issue certificates with it. "+
				"See docs/operations/key-compromise.md#root-ca", k.ID))
			continue
		}
		for _, version := range e.KeyPairs {
			ca := v.CACert(k.ID, version, n.ID)
			if is != nil && is.Kind == lifecycle.ExternalIssuer && ca != nil && c.now() <= ca.NotAfter {
				steps = append(steps, manualStep("", "Ask the parent CA of %s to revoke the CA certificate with serial %x", k.ID, ca.Serial))
			}
		}
		if slices.Contains(e.KeyPairs, k.Active) && !authority.SignsElsewhere(v, v.Instance(k.ID, k.Active, n.ID)) {
			steps = append(steps, manualStep("", "No other node can sign with %s; %s", k.ID, health.ReplacementHint(k, is, false)))
		}
		if k.Purpose == lifecycle.ForSSH && len(e.KeyPairs) > 0 {
			steps = append(steps, manualStep("", "Update the trusted CA keys and the revocation list of %s on SSH servers and clients", k.ID))
		} else if is == nil && len(e.KeyPairs) > 0 {
			steps = append(steps, manualStep("chancery report signatures "+e.Key, "Re-sign what %s signed with %s", n.Name, k.ID))
		}
	}
	return steps
}

// clusterSteps returns what the operator must do about everything but keys and API tokens.
func (c *call) clusterSteps(n *lifecycle.Node, responders []*lifecycle.Certificate) []wire.ManualStep {
	v := c.snap.View
	steps := []wire.ManualStep{manualStep("chancery cluster ca --out ca.pem",
		"Give every client the new CA bundle. Until then, the attacker can impersonate a node to that client")}
	var until lifecycle.Instant
	for _, cert := range responders {
		until = max(until, cert.NotAfter)
	}
	if until != 0 {
		steps = append(steps, manualStep("", "Have verifiers check CRLs until %s. OCSP clients do not check whether a responder is revoked, "+
			"so the attacker can forge OCSP responses until then", until))
	}
	if slices.ContainsFunc(v.Tokens(), func(t *lifecycle.Token) bool { return t.Account != nil && c.validBeforeRemoval(t, n) }) {
		steps = append(steps, manualStep("chancery acme list", "Revoke any ACME account that you do not recognize"))
	}
	if len(v.IDPs()) > 0 {
		steps = append(steps, manualStep("chancery audit list", "Review the use of workload tokens. Any that %s saw work until they expire", n.Name))
	}
	if v.HasUsableJoinToken() {
		steps = append(steps, manualStep("chancery node list", "Watch for unknown nodes, because %s may have seen a join token that is still valid", n.Name))
	}
	for _, other := range v.Nodes() {
		if other.Predecessor == n.ID && other.Status != lifecycle.Removed {
			steps = append(steps, manualStep("chancery node remove "+other.ID.Short()+" --compromised",
				"Remove %s too if the attacker could use the HSM that it adopted from this node", other.Name))
		}
	}
	if v.Cluster().Settings.Backup != nil {
		steps = append(steps, manualStep("chancery backup now", "Take a new backup. The new CA bundle may not verify earlier ones"))
	}
	if !v.Cluster().Settings.RequiresSignatures() {
		steps = append(steps, manualStep("chancery log list", "Review recent changes. Without signed_changes=required, a compromised voter can forge them"))
	}
	return steps
}
