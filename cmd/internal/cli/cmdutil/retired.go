package cmdutil

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// retiredStates are the states in which a CA is never the default. Suspended is not one of them, so
// that a suspension does not move its callers to another CA.
var retiredStates = []lifecycle.State{lifecycle.Deactivated, lifecycle.Compromised, lifecycle.Destroyed}

// IsRetired reports whether a key in this state will not sign again.
func IsRetired(state lifecycle.State) bool { return slices.Contains(retiredStates, state) }

// IsRetiredIssuer reports whether no version of an issuer will sign again.
func IsRetiredIssuer(issuer wire.Issuer) bool {
	maySign := func(i wire.IssuerInstance) bool {
		return !slices.ContainsFunc(retiredStates, func(state lifecycle.State) bool { return state.String() == i.State })
	}
	return len(issuer.Instances) > 0 && !slices.ContainsFunc(issuer.Instances, maySign)
}
