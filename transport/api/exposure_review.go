package api

import (
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxReviewedCertificates keeps a large inventory from delaying the response to an incident.
const maxReviewedCertificates = 20_000

// unsignedFieldSteps lists what the node could have falsified as leader despite signed changes.
// Without them, clusterSteps asks for a review of every change.
func (c *call) unsignedFieldSteps(n *lifecycle.Node) []wire.ManualStep {
	v := c.snap.View
	if !v.Cluster().Settings.RequiresSignatures() {
		return nil
	}
	steps := slices.Concat(c.unboundCertificateSteps(n), personSteps(v, n))
	for _, is := range v.Issuers() {
		if is.Imported != nil && is.Imported.CRL != nil {
			steps = append(steps, manualStep(wire.Review, "chancery issuer import-crl "+string(is.Name)+" --crl FILE",
				"Import the previous CRL of %s again. As leader, %s could have omitted entries", is.Name, n.Name))
		}
	}
	return append(steps, manualStep(wire.Review, "chancery log list --kind "+state.EventEpochReapplied,
		"Look for withdrawals that no admin reapplied. Before state format 8, they could widen an issuer, a key's policy or a profile"))
}

// unboundCertificateSteps lists the requesters of valid certificates whose serial numbers do not prove
// their sources. If it cannot read all certificates, it asks for a review of all.
func (c *call) unboundCertificateSteps(n *lifecycle.Node) []wire.ManualStep {
	const advice = "Review the certificates of %s that predate state format 8, and their successors. " +
		"As leader, %s could have detached them from a credential or person, so that they keep renewing after its revocation"
	requesters, read := map[string]bool{}, 0
	q := state.CertQuery{From: c.now(), Limit: state.MaxCertPage, States: []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld}}
	for cert, err := range c.snap.AllCertificates(q) {
		read++
		if err != nil || read > maxReviewedCertificates {
			return []wire.ManualStep{manualStep(wire.Review, "chancery cert list", advice, "any principal", n.Name)}
		}
		// The cluster's own certificates have no principal.
		if cert.SourceBinding == lifecycle.SourceUnbound && c.snap.Principal(cert.Requester) != nil {
			requesters[cert.Requester] = true
		}
	}
	if len(requesters) == 0 {
		return nil
	}
	names := strings.Join(slices.Sorted(maps.Keys(requesters)), ", ")
	return []wire.ManualStep{manualStep(wire.Review, "chancery cert list --requester NAME", advice, names, n.Name)}
}

// personSteps cannot select rows by their person, because that is what the leader may have omitted.
func personSteps(v *state.View, n *lifecycle.Node) []wire.ManualStep {
	if !slices.ContainsFunc(v.IDPs(), func(p *lifecycle.IDP) bool { return p.SSO != nil }) {
		return nil
	}
	return []wire.ManualStep{
		manualStep(wire.Review, "chancery log list", "Review the tokens and credentials that people created after a single sign-on. "+
			"As leader, %s could have omitted the person, so that revoking the person misses them", n.Name),
		manualStep(wire.Review, "chancery proposal list --state executed", "Check that no person approved their own proposal with another principal's key"),
	}
}
