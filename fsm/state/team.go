package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// A team lead is an admin of the keys PREFIX-*, and manages the team's service accounts. An account
// belongs to the team only if a lead created it, because a matching name alone would hand over
// principals that an admin created for others.

// IsTeamLead reports whether p manages a team's service accounts, and no other principals.
func IsTeamLead(p *lifecycle.Principal) bool {
	return p != nil && !administers(p.Grants) && slices.ContainsFunc(p.Grants, lifecycle.Grant.LeadsTeam)
}

// asTeamLead is the own function of commands that team leads may use.
func asTeamLead[C command.Body](p *lifecycle.Principal, _ C) (permission.Verb, bool) {
	return permission.PrincipalTeam, IsTeamLead(p)
}

// teamFor returns the team of a principal that p creates, or "" if p leads no team with that name.
func (r rows) teamFor(p *lifecycle.Principal, name string) string {
	if !IsTeamLead(p) || r.Cluster().Format < command.Format6 {
		return ""
	}
	for _, g := range p.Grants {
		if g.LeadsTeam() && lifecycle.MatchGlob(g.Keys, name) {
			return g.Keys
		}
	}
	return ""
}

// InTeamOf reports whether account belongs to a team that lead leads.
func InTeamOf(lead, account *lifecycle.Principal) bool {
	return IsTeamLead(lead) && account != nil && account.Team != "" && slices.ContainsFunc(lead.Grants, func(g lifecycle.Grant) bool {
		return g.LeadsTeam() && lifecycle.MatchGlob(g.Keys, account.Team)
	})
}

// TeamAccountDenial explains why p, if it is a team lead, may not manage an existing principal. An
// account that was given more than the lead has is out of the lead's reach.
func (r rows) TeamAccountDenial(p *lifecycle.Principal, name string) string {
	if !IsTeamLead(p) {
		return ""
	}
	account := get[lifecycle.Principal](r.hot, TablePrincipals, name)
	if !InTeamOf(p, account) {
		return fmt.Sprintf("%.80q is not a service account that a lead of the team of %s created: ask an admin of all keys", name, p.Name)
	}
	return delegationDenial(p, account.Kind, account.Grants)
}

// teamAccessDenial explains why p, if it is a team lead, may not give an existing principal a role or
// a credential. Another lead may have created it under a name that p could not have chosen.
func (r rows) teamAccessDenial(p *lifecycle.Principal, name string) string {
	if why := r.TeamAccountDenial(p, name); why != "" || !IsTeamLead(p) {
		return why
	}
	return r.reservedNameDenial(p, name)
}

// delegationDenial allows a team's accounts only roles that the lead has. It excludes the roles that
// request and approve changes, with which a lead could approve their own requests.
func delegationDenial(lead *lifecycle.Principal, kind lifecycle.PrincipalKind, grants []lifecycle.Grant) string {
	switch {
	case kind != lifecycle.Service:
		return "a team lead can manage only service accounts: pass --kind service, or ask an admin of all keys"
	case governs(grants):
		return "only an admin of all keys can manage a principal with the admin, operator or approver role"
	}
	for _, g := range grants {
		if lifecycle.GrantsLost([]lifecycle.Grant{g}, lead.Grants) {
			return fmt.Sprintf("%s does not have the role %s, so cannot manage a principal with it: an admin can run chancery principal grant %[1]s --role '%[2]s'", lead.Name, g)
		}
	}
	return ""
}

// teamChangeDenial explains why p, if it is a team lead, may not add or change a principal.
func (r rows) teamChangeDenial(p *lifecycle.Principal, c *command.AddPrincipal) string {
	if !IsTeamLead(p) {
		return ""
	}
	next, why := &c.Principal, ""
	old := get[lifecycle.Principal](r.hot, TablePrincipals, next.Name)
	if old == nil {
		old, why = &lifecycle.Principal{}, r.teamNameDenial(p, next.Name)
	} else if addsAccess(old, next) || r.mayReachLaterRule(old.Grants, next.Grants) {
		why = r.teamAccessDenial(p, next.Name)
	} else {
		why = r.TeamAccountDenial(p, next.Name)
	}
	if why == "" {
		why = delegationDenial(p, next.Kind, next.Grants)
	}
	if why == "" {
		why = r.sharedCredentialDenial(old, next)
	}
	return why
}

// teamNameDenial explains why a lead may not create a principal with that name.
func (r rows) teamNameDenial(p *lifecycle.Principal, name string) string {
	switch {
	case r.Cluster().Format < command.Format6:
		return fmt.Sprintf("team leads can add service accounts from format %d on: ask an admin of all keys", command.Format6)
	case r.teamFor(p, name) == "":
		return fmt.Sprintf("the name %s must match a pattern PREFIX-* on which %s is an admin", name, p.Name)
	case strings.Contains(name, "."): // in {requester}.example.com it would select another domain
		return "the name of a team's service account must not contain a dot"
	}
	return r.reservedNameDenial(p, name)
}

// reservedNameDenial keeps a lead from the certificates and keys that others reserved for a name.
func (r rows) reservedNameDenial(p *lifecycle.Principal, name string) string {
	team := r.teamFor(p, name)
	// A pattern for only part of the team, such as pay-prod-*, may exclude the lead on purpose.
	foreign := func(pattern string) bool {
		forTeam := lifecycle.MatchGlob(pattern, team) || lifecycle.MatchGlob(pattern, p.Name)
		return !forTeam && lifecycle.MatchGlob(pattern, name)
	}
	for _, profile := range list[lifecycle.Profile](r.hot, TableProfiles, "") {
		for _, rule := range profile.Names {
			if !profile.Dropped && foreign(rule.Requester) {
				return fmt.Sprintf("the name %s matches the rule for %q in profile %s, which is not for the whole team %s: use another name, or ask an admin of all keys", name, rule.Requester, profile.Name, team)
			}
		}
	}
	for _, k := range list[lifecycle.Key](r.hot, TableKeys, "") {
		// A lead can delegate only their own roles, so other keys cannot block the team's names.
		if p.SignsWith(k.ID) && slices.ContainsFunc(k.Policy.AllowedCallers, foreign) && denial(p, permission.KeyPolicy, k.ID) != "" {
			return fmt.Sprintf("the name %s matches the allowed callers of the key %s, which is another team's: use another name, or ask an admin of all keys", name, k.ID)
		}
	}
	return ""
}

// sharedCredentialDenial rejects a new SSH key or JWT rule that also identifies another principal.
// It would redirect or block that principal's logins.
func (r rows) sharedCredentialDenial(old *lifecycle.Principal, next *command.PrincipalRecord) string {
	had, wanted := sshKeys(old), sshKeys(&lifecycle.Principal{SSHKeys: next.SSHKeys})
	for _, other := range list[lifecycle.Principal](r.hot, TablePrincipals, "") {
		if other.Name == next.Name || other.RevokedAt != 0 {
			continue
		}
		for _, key := range wanted {
			if !slices.Contains(had, key) && slices.Contains(sshKeys(other), key) {
				return "another principal has the SSH key " + key.Fingerprint() + ": generate a new key"
			}
		}
		for _, i := range next.Identities {
			if !slices.ContainsFunc(old.Identities, i.Same) && r.RuleMeets(i, other.Identities) {
				return fmt.Sprintf("the rule '%s' can match the tokens of another principal: add a claim that tells them apart", i)
			}
		}
	}
	return ""
}
