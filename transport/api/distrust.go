package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// describeDistrust warns about the certificates that a planned revocation of a CA key would break.
func (c *call) describeDistrust(op *wire.Operation, v *state.View, r *command.Revoke) {
	cas := slices.DeleteFunc(v.CACerts(lifecycle.KeyID(op.Key)), func(ca *lifecycle.CACert) bool {
		return !slices.Contains(op.Versions, ca.Version) || !distrusts(r, ca)
	})
	if len(cas) == 0 {
		return
	}
	impact, err := health.DistrustImpact(v, c.now(), cas)
	if impact == (health.Impact{}) {
		return
	}
	warning := fmt.Sprintf("certificates with %s in their chain would stop verifying; not renewed yet: %d", op.Key, impact.Count)
	if impact.Incomplete || impact.UnstoredUntil != 0 {
		warning += " or more"
	}
	if cert := impact.Example; cert != nil && access.Decide(v.Principal(c.caller.Principal), access.CertRead, cert.Issuer).Allowed {
		warning += fmt.Sprintf(", including %s (%s)", nameOf(cert), cert.Serial)
	}
	if err != nil {
		warning += fmt.Sprintf(" (counting failed: %v)", err)
	}
	op.Warnings = append(op.Warnings, warning)
	if impact.UnstoredUntil != 0 {
		op.Warnings = append(op.Warnings, health.UnstoredWarning(impact.UnstoredUntil))
	}
}

// distrusts reports whether revoking or replacing the version of ca makes verifiers reject ca.
func distrusts(r *command.Revoke, ca *lifecycle.CACert) bool {
	return (r.Distrust || r.Reason.IsCompromise()) && (r.Node == "" || r.Node == ca.Node || ca.Shared() && r.Reason.IsCompromise() && !r.KeepShared)
}
