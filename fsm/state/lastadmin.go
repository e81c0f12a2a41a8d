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

// A loginLevel says how reliably a principal can log in.
type loginLevel uint8

const (
	noLogin          loginLevel = iota
	conditionalLogin            // with single sign-on, or with JWTs that may match another principal too
	expiringLogin               // with an API token that expires within lastingToken
	directLogin
)

// lastingToken leaves the holder of an API token time to notice that it is the last credential.
const lastingToken = 7 * lifecycle.Day

// checkAdminCanLogIn rejects an entry that takes away the best remaining way to log in as an admin of
// all keys. It compares the rows before and after the handler, so it covers every command, including
// the plan of a proposal or of break-glass.
func (x *tx) checkAdminCanLogIn(before rows, body command.Body) Outcome {
	// Lost withdrawals must be applied whatever they remove; see lastAdminWithLogin.
	if body.Kind() == command.KindReapplyWithdrawals || !x.changedAdminLogins() || x.Cluster().Format < command.Format7 {
		return Outcome{}
	}
	sameProvider := func(now *lifecycle.IDP) bool { // nothing shows that the admin can get other tokens
		old := before.IDP(now.Name)
		return old != nil && old.Issuer == now.Issuer && old.Audience == now.Audience
	}
	offline := x.offlineAdmin()
	had, name := x.bestAdminLogin(before, offline, everyProvider)
	if has, _ := x.bestAdminLogin(rows{x.freeze()}, offline, sameProvider); has >= had {
		return Outcome{}
	}
	return refuse(IllegalTransition, name, "this is the last admin of all keys who can log in, and the change could lock it out: "+
		"first give an admin a new credential with chancery principal grant ADMIN --ssh-key FILE, or run chancery principal rescue")
}

// changedAdminLogins reports whether the entry wrote a row on which an admin's login may depend. A
// provider's keys do not count, because the cluster must follow the provider's withdrawals.
func (x *tx) changedAdminLogins() bool {
	for i := range x.writes {
		switch w := &x.writes[i]; w.table {
		case TablePrincipals:
			if old, _ := hotChange[lifecycle.Principal](w); old != nil && administers(old.Grants) {
				return true
			}
		case TableTokens:
			if old, now := hotChange[lifecycle.Token](w); old != nil && now != nil && old.RevokedAt != now.RevokedAt {
				if p := x.principal(old.Principal); p != nil && administers(p.Grants) {
					return true
				}
			}
		case TableIDPs:
			if old, now := hotChange[lifecycle.IDP](w); old != nil && (now == nil || old.Issuer != now.Issuer || old.Audience != now.Audience || (old.SSO == nil) != (now.SSO == nil)) {
				return true
			}
		}
	}
	return false
}

// lastAdminWithLogin reports whether reapplying a withdrawal of p could leave no admin who can log in.
// The credential that replaced it may have been lost with the entry.
func (x *tx) lastAdminWithLogin(p *lifecycle.Principal) bool {
	if x.Cluster().Format < command.Format7 || !administers(p.Grants) {
		return false
	}
	r := rows{x.freeze()}
	others, _ := x.bestAdminLogin(r, p.Name, everyProvider)
	return others < x.workingLogin(r, p, everyProvider)
}

func everyProvider(*lifecycle.IDP) bool { return true }

// bestAdminLogin returns the best login among the admins of all keys other than except, and whose it is.
func (x *tx) bestAdminLogin(r rows, except string, usable func(*lifecycle.IDP) bool) (best loginLevel, name string) {
	ascend(r.hot, TablePrincipals, "", func(p *lifecycle.Principal) bool {
		if p.RevokedAt == 0 && p.Name != except && administers(p.Grants) {
			if level := x.workingLogin(r, p, usable); level > best {
				best, name = level, p.Name
			}
		}
		return best < directLogin
	})
	return best, name
}

// loginOf returns the best login of p. JWT rules count only at usable providers.
func (r rows) loginOf(p *lifecycle.Principal, now lifecycle.Instant, usable func(*lifecycle.IDP) bool) (level loginLevel) {
	if !p.SSOOnly && (len(p.Certs) > 0 || len(sshKeys(p)) > 0 || r.hasAPIToken(p.Name, now.Add(lastingToken))) {
		return directLogin
	}
	for _, rule := range p.Identities {
		switch provider := r.IDP(rule.IDP); {
		case provider == nil || !usable(provider) || rule.LacksTenant(provider.Issuer):
		case provider.SSO != nil:
			level = conditionalLogin
		case p.SSOOnly:
		case r.sharesTokens(p.Name, rule, provider):
			level = conditionalLogin
		default:
			return directLogin
		}
	}
	if !p.SSOOnly && r.hasAPIToken(p.Name, now) {
		return expiringLogin
	}
	return level
}

func (r rows) hasAPIToken(principal string, at lifecycle.Instant) (found bool) {
	ascend(r.hot, TableTokens, "", func(t *lifecycle.Token) bool {
		found = t.Principal == principal && t.RevokedAt == 0 && !t.Ended(at) && t.Account == nil && t.Label != lifecycle.SessionLabel
		return !found
	})
	return found
}

// sharesTokens reports whether a workload's JWT that matches the rule could match another principal too,
// which makes nodes reject it.
func (r rows) sharesTokens(principal string, rule lifecycle.Identity, provider *lifecycle.IDP) bool {
	return slices.ContainsFunc(list[NameRow](r.hot, TableIdentities, provider.Name+"\x00"), func(row *NameRow) bool {
		return row.Name != principal && meets(provider.Issuer, rule, get[lifecycle.Principal](r.hot, TablePrincipals, row.Name).Identities)
	})
}
