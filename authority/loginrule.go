package authority

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// resolveRules returns the rules to store for a principal that is given the requested ones.
func resolveRules(v *state.View, principal string, requested []lifecycle.Identity) (rules []lifecycle.Identity, warnings []string, err error) {
	var stored []lifecycle.Identity
	if p := v.Principal(principal); p != nil {
		stored = p.Identities
	}
	for _, rule := range requested {
		switch {
		case !rule.Extended, slices.ContainsFunc(stored, rule.Same):
		case compose.StaysExact(stored, rule):
			warnings = append(warnings, fmt.Sprintf("rule '%s' keeps its exact matching, without patterns, lists, numbers or nested claims: to change that, ungrant it and grant it again", rule))
			rule = rule.Exact()
		default:
			if err := rule.CheckTypos(); err != nil {
				return nil, nil, Refuse(state.Invalid, fmt.Sprintf("to match this text literally, write the rule as: %s", rule.Exact().Rule()), "%v", err)
			}
		}
		if provider := v.IDP(rule.IDP); provider != nil && !slices.ContainsFunc(stored, rule.Same) && !lifecycle.IsMultiTenant(provider.Issuer) && !hasExactSubject(rule) {
			warnings = append(warnings, fmt.Sprintf("rule '%s' has no exact sub: if other organizations can get tokens from %s, make sure that one of its claims identifies yours", rule, provider.Issuer))
		}
		rules = append(rules, rule)
	}
	return rules, warnings, nil
}

func hasExactSubject(rule lifecycle.Identity) bool {
	rule.Claims = slices.DeleteFunc(slices.Clone(rule.Claims), func(c lifecycle.Claim) bool { return c.Name != "sub" })
	return len(rule.Claims) > 0 && !rule.HasPattern()
}

// cannotSignWarning warns about a change that lets people log in to a role whose work needs a key. An
// identity provider only authenticates.
func cannotSignWarning(v *state.View, change command.Body) []string {
	c, ok := change.(*command.AddPrincipal)
	if !ok || len(c.Principal.SSHKeys) > 0 {
		return nil
	}
	p := &c.Principal
	forPeople := slices.ContainsFunc(p.Identities, func(rule lifecycle.Identity) bool {
		provider := v.IDP(rule.IDP)
		return provider != nil && provider.SSO != nil
	})
	governs := slices.ContainsFunc(p.Grants, func(g lifecycle.Grant) bool {
		return g.Role == lifecycle.Admin || g.Role == lifecycle.Operator || g.Role == lifecycle.Approver
	})
	if !forPeople || !governs {
		return nil
	}
	return []string{p.Name + " has no SSH key, so people who log in as it cannot approve proposals, or sign changes under signed_changes=required: add a principal for each of them with --ssh-key FILE --sso-only"}
}
