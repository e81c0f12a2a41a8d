package authority

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// teamWarnings describes how an admin's change to a principal crosses the boundary of a team. A lead's
// change is denied instead. v is the state before the change.
func teamWarnings(v *state.View, caller Caller, next *command.PrincipalRecord) (warnings []string) {
	if state.IsTeamLead(v.Principal(caller.Principal)) {
		return nil
	}
	old, all := v.Principal(next.Name), v.Principals()
	if old == nil {
		old = new(lifecycle.Principal)
	}
	for _, g := range next.Grants {
		has := func(p *lifecycle.Principal) bool { return !lifecycle.GrantsLost([]lifecycle.Grant{g}, p.Grants) }
		leadHas := func(p *lifecycle.Principal) bool { return p.RevokedAt == 0 && state.InTeamOf(p, old) && has(p) }
		if old.Team != "" && !has(old) && !slices.ContainsFunc(all, leadHas) {
			warnings = append(warnings, fmt.Sprintf("%s belongs to team %s, whose lead lacks the role %s but may hold its credentials: give that role to a new principal instead", old.Name, old.Team, g))
		}
	}
	for _, rule := range next.Identities {
		if slices.ContainsFunc(old.Identities, rule.Same) {
			continue
		}
		for _, account := range all {
			if account.Team != "" && account.Team != old.Team && account.RevokedAt == 0 && v.RuleMeets(rule, account.Identities) {
				warnings = append(warnings, fmt.Sprintf("a rule of the team account %s can match the same tokens as '%s', which are then rejected as ambiguous: see chancery principal show %[1]s", account.Name, rule))
			}
		}
	}
	return warnings
}
