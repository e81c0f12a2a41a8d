package pki

import (
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Complete prepares a profile for storage. See compose.CompleteProfile.
func Complete(name string, t *lifecycle.ProfileTerms) { compose.CompleteProfile(name, t) }
