package authority

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TokenKey returns the public key that signs changes for the caller's API token, or "" if there is none.
// It does not check the expiry, because the token has just authenticated the caller.
func (c Caller) TokenKey(v *state.View) string {
	if t := v.Token(c.TokenID); t != nil && t.SignsChanges(v.Clock()) {
		return t.SigningKey
	}
	return ""
}

// tokenKeyWarnings reports that a principal's first SSH key replaces the signing keys of its tokens.
func tokenKeyWarnings(v *state.View, next *command.PrincipalRecord) []string {
	if len(next.SSHKeys) == 0 || !v.HasTokenKey(next.Name) {
		return nil
	}
	return []string{"the keys of the tokens of " + next.Name + " no longer sign changes: add the SSH key to ssh-agent, or pass it to --sign-as"}
}

// newTokenKey returns the signing key to register for a new token of a principal, or "" for none.
func newTokenKey(v *state.View, req Request, principal string) (string, error) {
	if !v.GetsTokenKey(principal) {
		return "", nil
	}
	// The new token may replace the caller's, and then no admin could make a change any more.
	isAdmin := slices.Contains(v.Principal(principal).Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"})
	rotates := isAdmin && principal == req.Caller.Principal && req.Caller.TokenKey(v) != ""
	if rotates && req.NewKey == "" && v.Cluster().Settings.RequiresSignatures() && !v.HasPermanentSigningAdmin() {
		return "", Refuse(state.Invalid, "chancery token create "+principal+" --out FILE",
			"the token would have no signing key, and no admin has an SSH key or a client certificate to sign changes with")
	}
	return req.NewKey, nil
}
