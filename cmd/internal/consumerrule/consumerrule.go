// Package consumerrule prepares changes to a consumer's JWT rules, for consumer register and apply.
//
// The rules belong to the consumer's principal, so setting them is a second request after the
// registration. The cluster validates that request. The checks here only keep a command from
// registering a consumer that would block rotations, but could not log in.
package consumerrule

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Request returns the request that replaces a consumer's rules, and its precondition. stored is the
// principal as it was read, or zero if it is new. The roles follow from keys and are never copied from
// stored, so that a compromised node cannot get a rule signed for a principal with other roles.
func Request(name string, keys, rules []string, stored wire.Principal) (wire.AddPrincipal, client.Option) {
	var roles []string
	for _, key := range slices.Sorted(slices.Values(keys)) {
		roles = append(roles, lifecycle.Grant{Role: lifecycle.ConsumerRole, Keys: key}.String())
	}
	expected := &wire.Principal{Name: name, Kind: lifecycle.Service, Roles: roles, JWTs: stored.JWTs, ExactJWTs: stored.ExactJWTs}
	return wire.AddPrincipal{Name: name, Kind: lifecycle.Service, Roles: roles, JWTs: rules, Replace: true}, client.BasedOn(expected)
}

// CheckOverlap fails if a JWT from issuer can match both rule and one of another principal's rules.
func CheckOverlap(issuer string, rule lifecycle.Identity, principal string, rules []string) error {
	for _, text := range rules {
		if other, err := lifecycle.ParseRule(text); err == nil && rule.MeetsAt(issuer, other) {
			return fmt.Errorf("the rule '%s' can match the same JWTs as the rule '%s' of %s: use another service account, or specify sub in both rules", rule, other, principal)
		}
	}
	return nil
}

// Of returns a principal's rules as a request spells them.
func Of(p *wire.Principal) (rules []string) {
	exact := slices.Clone(p.ExactJWTs)
	for _, text := range p.JWTs {
		if i := slices.Index(exact, text); i >= 0 {
			if rule, err := lifecycle.ParseIdentity(text); err == nil {
				text = rule.Exact().Rule()
			}
			exact = slices.Delete(exact, i, i+1)
		}
		rules = append(rules, text)
	}
	return rules
}
