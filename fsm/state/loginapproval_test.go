package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestAddingLoginsNeedsApproval(t *testing.T) {
	profile := func(logins ...string) *command.SetProfile {
		return &command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: lifecycle.ProfileTerms{Usage: []string{"ssh-login"}, Keys: []string{"P-256"},
			DefaultValidity: lifecycle.Day, MaxValidity: lifecycle.Day, Names: []lifecycle.NameRule{{Requester: "*", Logins: logins}}}}
	}
	for format, want := range map[uint64]state.Code{command.Format4: state.OK, command.Format5: state.ApprovalRequired} {
		f := newFixtureWithFormat(t, format)
		f.ok(profile("deploy"))
		f.ok(profile("deploy", "backup"))
		for _, name := range approverNames {
			f.ok(approver(name, ed25519Key(name)))
		}
		f.ok(f.settings(func(s *lifecycle.Settings) {
			s.Approvals = slices.DeleteFunc(allRules(), func(r lifecycle.ApprovalRule) bool { return r.Verb == lifecycle.ApproveCustody }) // not in format 4
		}))
		f.ok(profile("deploy"))
		wider := profile("deploy", "root")
		if o := state.DryRun(f.l.View(), f.l.Command(wider)); o.Code != want {
			t.Errorf("format %d: got %q, want %q", format, o.Code, want)
		}
		if format == command.Format4 {
			f.ok(wider) // Apply must agree with older nodes
			continue
		}
		f.ok(f.opening(1, wider))
		f.approvedBy(1, "alice", "bob")
		f.ok(f.execution(1, wider))
	}
}
