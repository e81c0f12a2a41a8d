package camodel

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// consumerClass makes the consumers of some histories required. They hold up rotations, but status reports only them.
func (w *world) consumerClass() lifecycle.ConsumerClass {
	if w.seed%5 == 2 {
		return lifecycle.Required
	}
	return lifecycle.Advisory
}

// acceptedRevocations returns the certificates that the cluster has revoked, or whose signing key it has,
// and through which the machine of an issuer's consumer still accepts a leaf of that issuer.
func (w *world) acceptedRevocations(is *issuer) (revoked chain) {
	files := is.machine
	files.signatures = w.signatures
	files.now = w.clock.Now()
	for _, l := range w.watchedLeaves() {
		delivered := l.delivered.parsed()
		if l.signer.issuer != is || l.unrecorded || files.verify(delivered) != accepted {
			continue
		}
		for _, c := range l.delivered[:len(files.path(delivered))-1] {
			byCluster := c.revoked != "" && c.signer.issuer != nil
			if byCluster || c.signer.revokedAsKey {
				revoked = append(revoked, c)
			}
		}
	}
	return revoked
}

// checkAccepting requires that every view of a consumer shows that its machine accepts something revoked.
// A view may call it unknown only if the machine has not just reported.
func (w *world) checkAccepting(is *issuer, trustMap []wire.TrustNode) {
	revoked := w.acceptedRevocations(is)
	if len(revoked) == 0 {
		return
	}
	w.done["accepts-revoked"] = true
	name := consumerOf(is)
	require := func(view string, state wire.TrustState) {
		silent := state == wire.TrustUnknown && is.reportedIn != w.step.id
		if state != wire.TrustRevoked && !silent {
			broken("trust-state", "the files of %s accept %v, but %s shows %q", name, revoked, view, state)
		}
	}
	states := map[string]wire.TrustState{}
	for _, n := range trustMap {
		for _, v := range n.Verifiers {
			states[v.Consumer] = v.State
		}
	}
	require("the trust map", states[name])
	shown := must(call[wire.ConsumerView](w.leader(), wire.Path(wire.PathConsumer, name), nil))
	require("consumer show", shown.Trust)
	for _, k := range shown.Keys {
		require("its key", k.Trust)
		for _, machine := range k.Instances {
			require("its machine", machine.Trust)
		}
	}
	for _, listed := range must(call[wire.ConsumerList](w.leader(), wire.PathConsumers, nil)).Items {
		if listed.Name == name {
			require("consumer list", listed.Trust)
		}
	}
	w.checkLeakReported(is, revoked)
}

// checkLeakReported requires that status reports a required consumer that accepts something compromised.
func (w *world) checkLeakReported(is *issuer, revoked chain) {
	leaked := filter(revoked, func(c *certificate) bool {
		return isCompromise(c.revoked) || (c.signer.revokedAsKey && c.signer.compromised)
	})
	if len(leaked) == 0 || w.consumerClass() != lifecycle.Required {
		return
	}
	w.done["accepts-leaked"] = true
	reported := slices.ContainsFunc(w.problems, func(p wire.Problem) bool {
		isLeak := p.Code == "leaked_key_trusted" || p.Code == "leaked_certificate_trusted"
		return isLeak && (p.Subject == consumerOf(is) || strings.Contains(p.Message, consumerOf(is)))
	})
	if !reported {
		broken("leak-unreported", "the files of %s accept the compromised %v, but status does not report that", consumerOf(is), leaked)
	}
}
