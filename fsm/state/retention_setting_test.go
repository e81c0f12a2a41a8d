package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

var retentionSetters = map[string]func(*lifecycle.Settings, lifecycle.Milliseconds){
	"audit":       func(s *lifecycle.Settings, d lifecycle.Milliseconds) { s.AuditRetention = d },
	"certificate": func(s *lifecycle.Settings, d lifecycle.Milliseconds) { s.CertificateRetention = d },
}

func TestRetentionRequiresFormat5(t *testing.T) {
	for name, set := range retentionSetters {
		t.Run(name, func(t *testing.T) {
			f := newFixtureWithFormat(t, command.Format4)
			change := f.settings(func(s *lifecycle.Settings) { set(s, lifecycle.MinRetention) })
			f.no(state.FormatTooLow, change)
			f.ok(&command.RaiseFormat{Format: command.Format5})
			f.ok(change)
			if f.settings(func(s *lifecycle.Settings) { set(s, lifecycle.MinRetention-1) }).Check() == nil {
				t.Error("a period below the minimum was accepted")
			}
		})
	}
}

// From format 10 on, every change of a setting requires approval.
func TestShorterRetentionRequiresApproval(t *testing.T) {
	for name, set := range retentionSetters {
		t.Run(name, func(t *testing.T) {
			f := newFixtureWithFormat(t, command.Format9)
			to := func(days lifecycle.Milliseconds) *command.SetSettings {
				return f.settings(func(s *lifecycle.Settings) { set(s, days*lifecycle.Day) })
			}
			for _, name := range approverNames {
				f.ok(approver(name, ed25519Key(name)))
			}
			f.ok(to(30))
			f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))

			f.no(state.ApprovalRequired, to(29))
			f.ok(to(31))
			f.ok(to(0))
			f.no(state.ApprovalRequired, to(3650))
		})
	}
}
