package api

import (
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// describeUncertified qualifies the level "active" for a version of an external issuer that has no CA
// certificate. The level itself cannot wait for one, because callers start the ceremony after it.
func describeUncertified(op *wire.Operation, v *state.View, k command.Kind, o state.Outcome) {
	if !op.Has(wire.Activated) || len(o.Versions) == 0 {
		return
	}
	version, is := o.Versions[len(o.Versions)-1], v.Issuer(o.Key)
	if is == nil || is.Kind != lifecycle.ExternalIssuer || v.Key(o.Key).Active != version {
		return
	}
	if slices.ContainsFunc(v.CACerts(o.Key), func(ca *lifecycle.CACert) bool { return ca.Version == version }) {
		return
	}
	op.AwaitsCertificate = true
	for _, n := range op.Nodes {
		if n.Instance != nil {
			n.Instance.MaySign = false
		}
	}
	next := "chancery issuer csr " + string(o.Key)
	if v.CertifiedByCeremony(o.Key) {
		next = health.CeremonyHint
	}
	if k != command.KindCreateIssuer && !slices.Contains(op.Next, next) { // issuer create has its own next step
		op.Next = append(op.Next, next)
	}
}
