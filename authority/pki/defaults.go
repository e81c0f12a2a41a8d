package pki

import (
	"strings"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Complete fills in the omitted fields of a requested profile. See compose.CompleteProfile.
func Complete(name string, t *lifecycle.ProfileTerms) {
	t.Names = NormalRules(t.Names)
	compose.CompleteProfile(name, t)
}

// NormalRules is compose.NormalRules with the A-labels that certificates contain.
func NormalRules(rules []lifecycle.NameRule) []lifecycle.NameRule {
	return compose.NormalRules(rules, func(label string) string {
		if ascii, err := hostToASCII(label); err == nil { // unless it has a wildcard or a variable
			label = ascii
		}
		return strings.ToLower(label)
	})
}
