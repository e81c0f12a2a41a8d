package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// dependsOnSSO reports whether a principal can log in only with single sign-on. API tokens do not
// count, because they expire.
func (r rows) dependsOnSSO(p *lifecycle.Principal) bool {
	forWorkloads := func(rule lifecycle.Identity) bool {
		provider := r.IDP(rule.IDP)
		return provider == nil || provider.SSO == nil
	}
	return p.SSOOnly || len(p.SSHKeys)+len(p.Certs) == 0 && len(p.Identities) > 0 && !slices.ContainsFunc(p.Identities, forWorkloads)
}

// becomesDependent reports whether next takes away the last way to log in without single sign-on.
func (r rows) becomesDependent(old *lifecycle.Principal, next *command.PrincipalRecord) bool {
	return !r.dependsOnSSO(old) && r.dependsOnSSO(&lifecycle.Principal{SSHKeys: next.SSHKeys, Certs: next.Certs, Identities: next.Identities, SSOOnly: next.SSOOnly})
}

// isFallbackAdmin reports whether p can administer the cluster while single sign-on is down.
func (r rows) isFallbackAdmin(p *lifecycle.Principal) bool {
	return p.RevokedAt == 0 && administers(p.Grants) && !r.dependsOnSSO(p)
}

func (x *tx) hasFallbackAdmin() bool {
	return slices.ContainsFunc(list[lifecycle.Principal](x.freeze(), TablePrincipals, ""), x.isFallbackAdmin)
}

// withoutSSO qualifies "admin of all keys" in an error if some admins do not count.
func (x *tx) withoutSSO(changed bool) string {
	if changed || slices.ContainsFunc(x.view().Principals(), func(p *lifecycle.Principal) bool {
		return p.RevokedAt == 0 && administers(p.Grants) && x.dependsOnSSO(p)
	}) {
		return " independent of single sign-on"
	}
	return ""
}
