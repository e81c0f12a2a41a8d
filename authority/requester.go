package authority

import (
	"github.com/chancery-project/chancery/authority/internal/profiles"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Requester returns a caller as the rules of a profile see it, with its roles on the issuer. A team's
// service account has no claims, because its lead chooses whose tokens identify it, and could so choose
// the claims.
func Requester(v *state.View, issuer lifecycle.KeyID, c Caller) pki.Requester {
	r := pki.Requester{Name: c.Principal, Person: c.Person}
	p := v.Principal(c.Principal)
	if p == nil {
		return r
	}
	if c.Claims != nil && p.Team == "" {
		r.Claim = c.Claims.Values
	}
	r.Roles = profiles.Roles(p, issuer)
	return r
}

// ProfileOrBuiltin returns the configured profile of that name, or else the built-in one, or nil.
func ProfileOrBuiltin(v *state.View, name string) *pki.Profile {
	return profiles.Find(v, name)
}
