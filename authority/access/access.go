// Package access decides who may do what. It depends only on its arguments, and denies
// everything that it does not know.
//
// Threat model: the caller is authenticated elsewhere (by a client certificate's key or a
// token's hash). A verb that is missing from the table is refused for everybody, admins
// included.
package access

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Decide returns whether the principal may do verb. See permission.Advise.
func Decide(p *lifecycle.Principal, verb permission.Verb, key lifecycle.KeyID) permission.Decision {
	return permission.Advise(p, verb, key)
}

// Holds reports whether Decide allows the verb, for a filter that needs no explanation.
func Holds(p *lifecycle.Principal, verb permission.Verb, key lifecycle.KeyID) bool {
	return permission.Holds(p, verb, key)
}

// DecideSign is Decide for KeySign with what the key's own policy says; k is nil for a key
// that is not there.
func DecideSign(p *lifecycle.Principal, key lifecycle.KeyID, k *lifecycle.Key) permission.Decision {
	switch {
	case p == nil || p.RevokedAt != 0 || !p.SignsWith(key):
		return permission.Decision{Why: Decide(p, permission.KeySign, key).Why}
	case k != nil && !k.Policy.AllowsCaller(p.Name):
		return permission.Decision{Why: fmt.Sprintf("the policy of %s lets only %v sign: chancery key policy get %s", k.ID, k.Policy.AllowedCallers, k.ID)}
	}
	return permission.Decision{Allowed: true}
}

// WhyNotSign says what the caller of a signature lacks: state.OfCaller of the right.
func WhyNotSign(r *state.SigningRight, key lifecycle.KeyID) string {
	if d := DecideSign(r.Caller, key, r.Key); !d.Allowed {
		return d.Why
	}
	if r.Denial != "" {
		return r.Denial
	}
	return "the token was revoked, or has expired"
}
