package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkTenants rejects new identities that lack a tenant. Stored ones may stay, so that they do
// not block other changes to the principal; Identified ignores them. The providers must exist.
func (x *tx) checkTenants(r *command.PrincipalRecord) Outcome {
	old := x.principal(r.Name)
	for _, i := range r.Identities {
		if old != nil && slices.ContainsFunc(old.Identities, i.Same) {
			continue
		}
		if err := i.CheckTenant(x.IDP(i.IDP).Issuer); err != nil && x.enforces(command.Format5) {
			return refuse(Invalid, r.Name, "%v", err)
		}
	}
	return Outcome{}
}

// checkIssuerChange rejects a new issuer at which a working identity would lack a tenant.
func (x *tx) checkIssuerChange(old *lifecycle.IDP, issuer string) Outcome {
	if old == nil || old.Issuer == issuer || !x.enforces(command.Format5) {
		return Outcome{}
	}
	for _, r := range list[NameRow](x.freeze(), TableIdentities, old.Name+"\x00") {
		for _, i := range get[lifecycle.Principal](x.hot, TablePrincipals, r.Name).Identities {
			if i.IDP != old.Name || i.LacksTenant(old.Issuer) {
				continue
			}
			if err := i.CheckTenant(issuer); err != nil {
				return refuse(Invalid, old.Name, "principal %s: %v; replace the rule first with chancery principal ungrant and grant", r.Name, err)
			}
		}
	}
	return Outcome{}
}
