package api

import (
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// uncountedWarnings qualifies a list or count of an issuer's certificates. The issuer "" selects all issuers.
func (a *API) uncountedWarnings(v *state.View, issuer lifecycle.KeyID) []string {
	return health.Cluster{View: v, Now: lifecycle.Instant(a.Clock().UnixMilli())}.UncountedWarnings(issuer)
}
