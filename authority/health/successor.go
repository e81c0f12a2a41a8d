package health

import (
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// SuccessorHint returns how to continue after the last version of a key was retired. Rotating a
// root would create a trust anchor that no verifier has.
func SuccessorHint(v *state.View, key lifecycle.KeyID) string { return hint.Successor(v, key) }
