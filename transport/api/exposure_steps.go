package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func manualStep(urgency wire.Urgency, command, format string, args ...any) wire.ManualStep {
	return wire.ManualStep{Description: fmt.Sprintf(format, args...), Command: command, Urgency: urgency}
}

// keySteps returns what the operator must do about the keys of a compromised node.
func (c *call) keySteps(n *lifecycle.Node, keys []wire.ExposedKey) (steps []wire.ManualStep) {
	v := c.snap.View
	for _, e := range keys {
		k := v.Key(lifecycle.KeyID(e.Key))
		is := v.Issuer(k.ID)
		if e.Root && len(e.KeyPairs)+len(e.Shared) > 0 {
			steps = append(steps, manualStep(wire.StopSigning, "", "Replace the root CA %s in every trust store, because the attacker can issue certificates with it. "+
				"See docs/operations/key-compromise.md#root-ca", k.ID))
			continue
		}
		if slices.Contains(e.KeyPairs, k.Active) && !authority.SignsElsewhere(v, v.Instance(k.ID, k.Active, n.ID)) {
			steps = append(steps, manualStep(wire.RestoreService, "", "No other node can sign with %s; %s", k.ID, health.ReplacementHint(k, is, false)))
		}
		if k.Purpose == lifecycle.ForSSH && len(e.KeyPairs) > 0 {
			steps = append(steps, manualStep(wire.StopSigning, "", "Update the trusted CA keys and the revocation list of %s on SSH servers and clients", k.ID))
		} else if is == nil && len(e.KeyPairs) > 0 {
			steps = append(steps, manualStep(wire.RestoreService, "chancery report signatures "+e.Key, "Re-sign what %s signed with %s", n.Name, k.ID))
		}
	}
	return steps
}

// externalCASteps returns the steps for the CA certificates that only an external parent can revoke
// or replace.
func (c *call) externalCASteps(n *lifecycle.Node) (steps []wire.ManualStep) {
	v := c.snap.View
	var byCeremony, byParent []string
	for _, ca := range v.CACerts("") {
		if !heldCAKey(v, n, ca) {
			continue
		}
		links, err := v.AcceptedLinks(ca, c.now())
		if err != nil {
			links = []state.CALink{v.CurrentLink(ca)}
		}
		for _, link := range links {
			replacedByOperator := link.Kind == state.LinkCurrent && v.Issuer(ca.Issuer).Kind == lifecycle.ExternalIssuer
			if link.SelfSigned() || (link.Parent() != nil && !replacedByOperator) {
				continue
			}
			name := fmt.Sprintf("%s/%d (serial %s)", ca.Issuer, ca.Version, link.Own().ID.Serial)
			if v.CertifiedByCeremony(ca.Issuer) {
				byCeremony = append(byCeremony, name)
			} else {
				byParent = append(byParent, name)
			}
		}
	}
	if len(byCeremony) > 0 {
		steps = append(steps, manualStep(wire.StopSigning, health.CeremonyHint,
			"Run a ceremony, in which the root revokes %s and certifies the replacement", strings.Join(byCeremony, ", ")))
	}
	if len(byParent) > 0 {
		steps = append(steps, manualStep(wire.StopSigning, "chancery issuer csr ISSUER",
			"Have the parent CA revoke %s and certify the replacement", strings.Join(byParent, ", ")))
	}
	return steps
}

// nodeTLSSteps returns the step for clients that trust only the root above tls_issuer. A new CA
// bundle does not protect them.
func (c *call) nodeTLSSteps(n *lifecycle.Node) ([]wire.ManualStep, error) {
	v := c.snap.View
	cert, err := v.NodeTLSCertificate(n.ID, c.now())
	if err != nil {
		return nil, fmt.Errorf("find the server certificate of %s: %w", n.Name, err)
	}
	var accepted []string
	if cert != nil {
		accepted = append(accepted, fmt.Sprintf("its server certificate until %s", cert.NotAfter))
	}
	issuer := lifecycle.KeyID(v.Cluster().Settings.TLSIssuer)
	if issuer != "" {
		var until lifecycle.Instant
		for _, ca := range v.CACerts(issuer) {
			if heldCAKey(v, n, ca) {
				until = max(until, v.LastCAExpiry(ca))
			}
		}
		if until > c.now() {
			accepted = append(accepted, fmt.Sprintf("any certificate that the attacker signed with %s until %s", issuer, until))
		}
	}
	if len(accepted) == 0 {
		return nil, nil
	}
	return []wire.ManualStep{manualStep(wire.StopAccess, "", "Remove %s from DNS and load balancers. Clients that trust only the root and check no CRLs accept %s",
		n.Name, strings.Join(accepted, ", and "))}, nil
}

func heldCAKey(v *state.View, n *lifecycle.Node, ca *lifecycle.CACert) bool {
	if ver := v.Version(ca.Issuer, ca.Version); ver != nil && ver.Shared != nil {
		return slices.Contains(ver.Shared.Holders, n.ID)
	}
	return ca.Node == n.ID
}

// missingCopySteps returns the steps for replaced shared keys that did not reach every node. An
// emergency replacement waits only briefly for a node, even if it is running.
func (c *call) missingCopySteps(n *lifecycle.Node) (steps []wire.ManualStep) {
	v := c.snap.View
	var escrowed []string
	v.EachKey("", func(k *lifecycle.Key) bool {
		ver := v.Version(k.ID, k.Active)
		if ver == nil || ver.Shared == nil || !ver.Emergency || ver.Created.At < n.RemovedAt || n.Status != lifecycle.Removed {
			return true
		}
		switch lacking := nodesWithoutCopy(v, ver); {
		case len(lacking) == 0:
		case ver.Shared.Escrow != nil:
			escrowed = append(escrowed, fmt.Sprintf("%s/%d to %s", k.ID, ver.Number, strings.Join(lacking, " and ")))
		default:
			steps = append(steps, manualStep(wire.RestoreService, "chancery key rotate "+string(k.ID),
				"Rotate %s, because its new version did not reach %s and has no escrow copy", k.ID, strings.Join(lacking, " and ")))
		}
		return true
	})
	if len(escrowed) > 0 {
		steps = append(steps, manualStep(wire.RestoreService, health.CeremonyHint,
			"Copy %s. Without a kit, use `chancery key share`. With one, run a ceremony", strings.Join(escrowed, ", ")))
	}
	return steps
}

// nodesWithoutCopy returns the members that should hold a shared version, and neither have it nor
// are about to unwrap it.
func nodesWithoutCopy(v *state.View, ver *lifecycle.Version) (names []string) {
	for _, n := range v.Nodes() {
		i, t := v.Instance(ver.Key, ver.Number, n.ID), v.OpenTransfer(ver.Key, ver.Number, n.ID)
		if n.Signs() && ver.Shared.Includes(n.ID) && (i == nil || i.Condition != lifecycle.Ready) && (t == nil || t.Envelope == nil) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// clusterSteps returns what the operator must do about everything but keys and API tokens.
func (c *call) clusterSteps(n *lifecycle.Node, responders []*lifecycle.Certificate) []wire.ManualStep {
	v := c.snap.View
	steps := []wire.ManualStep{manualStep(wire.StopAccess, "chancery cluster ca --out ca.pem",
		"Give the new CA bundle to every client that uses one. Until then, the attacker can impersonate a node to that client")}
	if v.Cluster().Kit != nil {
		steps = append(steps, manualStep(wire.StopAccess, health.CeremonyHint,
			"Hold a ceremony after the removal. Until then, a restore with only the kit accepts a backup that the attacker has forged"))
	}
	var until lifecycle.Instant
	for _, cert := range responders {
		until = max(until, cert.NotAfter)
	}
	if until != 0 {
		steps = append(steps, manualStep(wire.StopAccess, "", "Have verifiers check CRLs until %s. OCSP clients do not check whether a responder is revoked, "+
			"so the attacker can forge OCSP responses until then", until))
	}
	if slices.ContainsFunc(v.Tokens(), func(t *lifecycle.Token) bool { return t.Account != nil && c.validBeforeRemoval(t, n) }) {
		steps = append(steps, manualStep(wire.Review, "chancery acme list", "Revoke any ACME account that you do not recognize"))
	}
	if len(v.IDPs()) > 0 {
		steps = append(steps, manualStep(wire.Review, "chancery audit list", "Review the use of workload tokens. Any that %s saw work until they expire", n.Name))
	}
	if v.HasUsableJoinToken() {
		steps = append(steps, manualStep(wire.Review, "chancery node list", "Watch for unknown nodes, because %s may have seen a join token that is still valid", n.Name))
	}
	for _, other := range v.Nodes() {
		if other.Predecessor == n.ID && other.Status != lifecycle.Removed {
			steps = append(steps, manualStep(wire.StopSigning, "chancery node remove "+other.ID.Short()+" --compromised",
				"Remove %s too if the attacker could use the HSM that it adopted from this node", other.Name))
		}
	}
	for _, old := range v.TrustedPredecessors(n) {
		steps = append(steps, manualStep(wire.StopSigning, "chancery node remove "+old.ID.Short()+" --compromised",
			"Report the former node %s too if the attacker could use this HSM before %s. Its erased or missing key pairs are still trusted", old.Name, n.Joined.At))
	}
	if !v.Cluster().Settings.RequiresSignatures() {
		steps = append(steps, manualStep(wire.Review, "chancery log list", "Review recent changes. Without signed_changes=required, a compromised voter can forge them"))
	}
	return steps
}
