// Package hint has the next commands that both health and the packages around it suggest.
package hint

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Ceremony is health.CeremonyHint.
const Ceremony = "chancery ceremony request --out FILE"

// Successor implements health.SuccessorHint.
func Successor(v *state.View, key lifecycle.KeyID) string {
	if is := v.Issuer(key); is == nil || is.Kind != lifecycle.RootIssuer {
		return "chancery key rotate " + string(key)
	}
	const create = "create a new root: chancery issuer create NEW_ROOT --root --owner OWNER --reason TEXT"
	for _, child := range v.Issuers() {
		if child.Parent == key {
			return fmt.Sprintf("%s, then chancery issuer move %s --parent NEW_ROOT", create, child.Name)
		}
	}
	return "unless it has a successor, " + create
}

// UseNow implements signing.UseNow.
func UseNow(key lifecycle.KeyID) string {
	return fmt.Sprintf("if that is too late: chancery key rotate %s, then chancery key activate %s --early --comment TEXT", key, key)
}
