package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A person's access must end when the identity provider disables the account. So a person gets no
// credential of their own besides a console session, and a principal with SSOOnly gets none from
// anyone else either.

// checkTokenAllowed rejects a token that would bypass the identity provider. Apply sees only the hash
// of the secret, so it recognizes a console session by its label. Each node checks the secret's prefix
// when the token is used.
func (x *tx) checkTokenAllowed(p *lifecycle.Principal, c *command.AddToken) Outcome {
	personal := x.head.Person != "" && p.Name == x.head.Actor
	switch {
	case personal && c.Label == lifecycle.SessionLabel:
	case p.SSOOnly:
		return refuseSSOOnly(p)
	case personal:
		return refuse(Denied, p.Name, "a person who logged in with single sign-on cannot create an API token or ACME account for their own principal: add a service with chancery principal add")
	}
	return Outcome{}
}

func refuseSSOOnly(p *lifecycle.Principal) Outcome {
	return refuse(Denied, p.Name, "the principal is limited to single sign-on, so it cannot have API tokens, SSH key logins or ACME accounts: use chancery login --sso PROVIDER")
}

// checkSSORules rejects a new JWT rule of a principal with SSOOnly that could never be used. Existing
// rules pass, so that access can always be narrowed. old may be nil.
func (x *tx) checkSSORules(old *lifecycle.Principal, r *command.PrincipalRecord) Outcome {
	for _, rule := range r.Identities {
		known := old != nil && old.SSOOnly && slices.ContainsFunc(old.Identities, rule.Same)
		if p := x.IDP(rule.IDP); r.SSOOnly && !known && p != nil && p.SSO == nil {
			return refuse(Invalid, r.Name, "the principal is limited to single sign-on, but identity provider %s was added without --sso", rule.IDP)
		}
	}
	return Outcome{}
}

// endTokensWithoutPerson revokes a principal's tokens and ACME accounts, except for the console
// sessions of people.
func (x *tx) endTokensWithoutPerson(principal string) {
	for _, t := range list[lifecycle.Token](x.freeze(), TableTokens, "") {
		if t.Owner() == (lifecycle.Owner{Principal: principal}) && t.RevokedAt == 0 && !t.Ended(x.now()) {
			x.endToken(t)
		}
	}
}
