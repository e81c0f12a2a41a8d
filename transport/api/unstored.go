package api

import (
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// unstoredWarnings returns a warning if an issuer may have valid certificates that the state does
// not know. The issuer "" selects all issuers.
func (a *API) unstoredWarnings(v *state.View, issuer lifecycle.KeyID) []string {
	until := v.UnstoredUntil(issuer, lifecycle.Instant(a.Clock().UnixMilli()))
	if until == 0 {
		return nil
	}
	return []string{health.UnstoredWarning(until)}
}
