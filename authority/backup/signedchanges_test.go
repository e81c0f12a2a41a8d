package backup

import (
	"testing"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRestoreReportsLostSignedChanges(t *testing.T) {
	l, nodes := ledgertest.NewKeyed(t, "n1")
	backup := l.View()
	l.RequireSignatures(t)
	plan, _ := restoreOn(t, historyOf(t, backup, l.View(), nodes[0]), backup)
	if len(plan.Manual) != 1 || plan.Manual[0].Next != "chancery cluster set signed_changes=required" {
		t.Errorf("got the steps %+v, want one that restores the setting", plan.Manual)
	}
}

func TestOverrideOfBuiltinProfileRequiresSigner(t *testing.T) {
	for name, c := range map[string]struct {
		recovery                bool
		command                 string
		set, disabled, reviewed bool
	}{
		"recovery":       {recovery: true, set: true},
		"node reapply":   {reviewed: true},
		"forced command": {recovery: true, command: "id", set: true, disabled: true, reviewed: true},
	} {
		t.Run(name, func(t *testing.T) {
			l, nodes := ledgertest.NewSigned(t, "n1")
			backup, terms := l.View(), pki.Builtin(lifecycle.ProfileSSHLogin).Terms
			terms.CriticalOptions = &lifecycle.CriticalOptions{ForceCommand: c.command, VerifyRequired: true}
			if o := l.Signed(t, &command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: terms}); !o.OK() {
				t.Fatal(o.Err())
			}
			trial, err := state.NewTrial(backup)
			if err != nil {
				t.Fatal(err)
			}
			if c.recovery {
				trial.SkipSignatures()
			}
			plan, err := historyOf(t, backup, l.View(), nodes[0]).Plan(trial, l.Command(nil).Header)
			if err != nil {
				t.Fatal(err)
			}
			got := trial.View().Profile(lifecycle.ProfileSSHLogin)
			if (got != nil) != c.set || got != nil && got.Disabled() != c.disabled || (len(plan.Manual) > 0) != c.reviewed {
				t.Errorf("got the profile %+v and the steps %+v", got, plan.Manual)
			}
		})
	}
}
