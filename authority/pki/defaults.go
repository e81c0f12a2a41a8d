package pki

import (
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Complete fills in the omitted fields of a requested profile. See compose.CompleteProfile.
func Complete(name string, t *lifecycle.ProfileTerms) { compose.CompleteProfile(name, t) }
