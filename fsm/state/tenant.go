package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// enforcesTenant reports whether the cluster's format requires a tenant at this issuer.
func (x *tx) enforcesTenant(issuer string) bool {
	if lifecycle.IsMultiTenantSinceFormat6(issuer) {
		return x.Cluster().Format >= command.Format6
	}
	return x.Cluster().Format >= command.Format5
}

// checkTenants rejects new identities that lack a tenant. Stored ones may stay, so that they do
// not block other changes to the principal; Identified ignores them. The providers must exist.
func (x *tx) checkTenants(r *command.PrincipalRecord) Outcome {
	old := x.principal(r.Name)
	for _, i := range r.Identities {
		if old != nil && slices.ContainsFunc(old.Identities, i.Same) {
			continue
		}
		issuer := x.IDP(i.IDP).Issuer
		if err := i.CheckTenant(issuer); err != nil && x.enforcesTenant(issuer) {
			return refuse(Invalid, r.Name, "%v", err)
		}
	}
	return Outcome{}
}

// checkIssuerChange rejects a new issuer at which a working identity would lack a tenant.
func (x *tx) checkIssuerChange(old *lifecycle.IDP, issuer string) Outcome {
	if old == nil || old.Issuer == issuer || !x.enforcesTenant(issuer) {
		return Outcome{}
	}
	for _, r := range list[NameRow](x.freeze(), TableIdentities, old.Name+"\x00") {
		for _, i := range get[lifecycle.Principal](x.hot, TablePrincipals, r.Name).Identities {
			if i.IDP != old.Name || x.enforcesTenant(old.Issuer) && i.LacksTenant(old.Issuer) {
				continue
			}
			if err := i.CheckTenant(issuer); err != nil {
				return refuse(Invalid, old.Name, "principal %s: %v; replace the rule first with chancery principal ungrant and grant", r.Name, err)
			}
		}
	}
	return Outcome{}
}
