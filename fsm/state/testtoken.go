package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// getsTestTokens reports whether a principal is a consumer of a JWT key, and has a test identity that
// its token may use. That takes the place of the role signer in the right to sign.
func (r rows) getsTestTokens(p *lifecycle.Principal, tokenID string, k *lifecycle.Key) bool {
	if p == nil || k == nil || k.Purpose != lifecycle.ForToken {
		return false
	}
	identity := r.TestIdentityFor(p.Name, k.ID)
	if identity == nil || identity.Audience == "" || !identity.AllowsToken(tokenID) {
		return false
	}
	return slices.ContainsFunc(p.Grants, func(g lifecycle.Grant) bool { return g.Role == lifecycle.ConsumerRole && g.Matches(k.ID) })
}

// RecordedUse returns the use under which the signatures of a strict key are recorded. Test identities
// exist from Format 9 on, so earlier entries keep their outcomes.
func (r rows) RecordedUse(g *command.SignatureGroup) Use {
	if r.TestIdentity(g.Principal) != nil && r.getsTestTokens(get[lifecycle.Principal](r.hot, TablePrincipals, g.Principal), g.TokenID, r.Key(g.Key)) {
		return ForTestToken
	}
	return ForCaller
}
