package health

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// SuccessorHint returns how to continue after the last version of a key was retired. Rotating a
// root would create a trust anchor that no verifier has.
func SuccessorHint(v *state.View, key lifecycle.KeyID) string {
	if is := v.Issuer(key); is == nil || is.Kind != lifecycle.RootIssuer {
		return "chancery key rotate " + string(key)
	}
	for _, child := range v.Issuers() {
		if child.Parent == key {
			return fmt.Sprintf("chancery issuer move %s --parent NEW_ROOT", child.Name)
		}
	}
	return "chancery issuer list"
}
