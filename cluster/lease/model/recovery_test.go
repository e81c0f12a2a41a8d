//go:build extended

package model

import (
	"strings"
	"testing"
)

// recoveryVariants are errors in the design of rollback guards and recoveries, see
// recovery.pml.
var recoveryVariants = []string{
	"NO_GUARD",               // a node votes although its disk is older than its guard
	"PROBATION_ENDS_EARLY",   // or votes again before it has caught up
	"NO_HOLD",                // a recovered cluster signs at once
	"COMPLETE_WITHOUT_LEASE", // a node claims to have everything while nobody waits for it
	"NO_EPOCH_QUESTION",      // a node that was given up votes again
}

func TestRecoveryHolds(t *testing.T) {
	t.Parallel()
	if out := check(t, "recovery.pml", "-O1", nil); !strings.Contains(out, "errors: 0") {
		t.Errorf("spin refutes the design:\n%s", out)
	}
}

func TestBrokenRecoveriesAreRefuted(t *testing.T) {
	for _, name := range recoveryVariants {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if out := check(t, "recovery.pml", "-O0", nil, "-D"+name); !strings.Contains(out, "errors: 1") {
				t.Errorf("spin finds nothing wrong:\n%s", out)
			}
		})
	}
}
