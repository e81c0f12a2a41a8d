package state

import "github.com/chancery-project/chancery/fsm/lifecycle"

// JoinTokens returns all join tokens, ordered by ID.
func (v *View) JoinTokens() []*lifecycle.JoinToken {
	return list[lifecycle.JoinToken](v.hot, TableJoinTokens, "")
}

// CompromisedHolders returns the principals from which a credential was removed as compromised. A
// removal before format 7 did not record the principal, and appears as "".
func (v *View) CompromisedHolders(credential lifecycle.Source) (principals []string) {
	for _, r := range list[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(credential)) {
		if r.At != 0 && r.Source.Credential() == credential {
			principals = append(principals, r.Source.Principal())
		}
	}
	return principals
}
