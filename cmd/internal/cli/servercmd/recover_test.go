//go:build !clientonly && !windows

package servercmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/daemon"
)

func TestRestorePlanGivesNextSteps(t *testing.T) {
	for _, hasKey := range []bool{false, true} {
		text := fmt.Sprint(recoveryView(daemon.RecoveryPlan{Restored: true}, hasKey).Rows)
		if !strings.Contains(text, "chancery cert renew") || strings.Contains(text, "--kit") == hasKey {
			t.Errorf("with an admin's key %t: %s", hasKey, text)
		}
	}
}

func TestPartitionWarnings(t *testing.T) {
	if got := partitionWarnings(daemon.RecoveryPlan{Gone: []string{"n2"}}); len(got) > 0 {
		t.Errorf("n2 refuses connections: got %q", got)
	}
	for done, want := range map[bool]string{false: "stopped first", true: "before you start this node"} {
		got := strings.Join(partitionWarnings(daemon.RecoveryPlan{MayBeRunning: []string{"n2", "n3"}, Done: done}), "\n")
		if !strings.Contains(got, "n2, n3") || !strings.HasSuffix(got, want) {
			t.Errorf("done %t: got %q", done, got)
		}
	}
}

func TestRestoreReportsLostProposals(t *testing.T) {
	for _, done := range []bool{false, true} {
		for _, rules := range []bool{false, true} {
			plan := daemon.RecoveryPlan{Restored: true, Done: done, ApprovalRules: rules, Evidence: &daemon.Found{LostProposals: []string{"p-1"}}}
			text := fmt.Sprint(recoveryView(plan, true).Rows)
			if !strings.Contains(text, "p-1") || strings.Contains(text, "opened after the backup are lost") != rules {
				t.Errorf("with approval rules %t: %s", rules, text)
			}
		}
	}
}
