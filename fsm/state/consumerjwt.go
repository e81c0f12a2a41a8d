package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A consumer's JWT rules are those of its principal, and AddPrincipal changes them. They therefore have
// the permission, signatures, fences and withdrawals of any other rule.

// checkConsumerPrincipal allows a change to a consumer's principal only if it affects nothing but JWT rules.
func (x *tx) checkConsumerPrincipal(old *lifecycle.Principal, next *command.PrincipalRecord) Outcome {
	allowed := command.PrincipalRecord{Name: old.Name, Kind: old.Kind, Grants: old.Grants, SSHKeys: old.SSHKeys, Certs: old.Certs,
		SSOOnly: old.SSOOnly, Identities: next.Identities}
	if x.Cluster().Format < command.Format8 || !sameEncoding(&allowed, next) {
		return refuse(IllegalTransition, old.Name, "this is the principal of a consumer, and has its keys: change those with chancery consumer register --replace")
	}
	if x.Cluster().Format < command.Format8 {
		return x.requiresFormat(command.Format8, old.Name, "a JWT rule for a consumer")
	}
	if why := (rows{x.freeze()}).sharedCredentialDenial(old, next); why != "" {
		return refuse(Invalid, old.Name, "%s", why)
	}
	return Outcome{}
}

// checkConsumerOverlap refuses a new rule that can match the JWTs of a consumer, whose reports would
// then be rejected as ambiguous. old may be nil.
func (x *tx) checkConsumerOverlap(old *lifecycle.Principal, next *command.PrincipalRecord) Outcome {
	if x.Cluster().Format < command.Format8 {
		return Outcome{}
	}
	for _, rule := range next.Identities {
		if old != nil && slices.ContainsFunc(old.Identities, rule.Same) {
			continue
		}
		for _, c := range x.view().Consumers() {
			p := x.principal(c.Name)
			if p != nil && p.Name != next.Name && x.RuleMeets(rule, p.Identities) {
				return refuse(Invalid, next.Name, "the rule '%s' can match the JWTs of consumer %s: use another service account, or specify sub in both rules", rule, c.Name)
			}
		}
	}
	return Outcome{}
}

// letsConfirm reports whether a change gives a consumer a JWT rule. old may be nil.
func (x *tx) letsConfirm(old *lifecycle.Principal, next *command.PrincipalRecord) bool {
	if old == nil || x.Consumer(old.Name) == nil || x.Cluster().Format < command.Format8 {
		return false
	}
	return slices.ContainsFunc(next.Identities, func(rule lifecycle.Identity) bool { return !slices.ContainsFunc(old.Identities, rule.Same) })
}
