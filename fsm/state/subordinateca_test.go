package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func subordinateProfile() *command.SetProfile {
	return &command.SetProfile{Name: "mesh", Terms: lifecycle.ProfileTerms{Usage: []string{"keyCertSign"}, Keys: []string{"P-256"},
		DefaultValidity: lifecycle.Day, MaxValidity: lifecycle.Day, CA: &lifecycle.SubordinateCA{}}}
}

func TestSubordinateProfileRequiresFormat5(t *testing.T) {
	newFixtureWithFormat(t, command.Format4).no(state.FormatTooLow, subordinateProfile())
}

func TestSubordinateProfileFallsUnderIssuerRule(t *testing.T) {
	f, profile := newFixtureWithFormat(t, command.Format5), subordinateProfile()
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) {
		s.Approvals = slices.DeleteFunc(allRules(), func(r lifecycle.ApprovalRule) bool { return r.Verb == lifecycle.ApproveProfiles })
	}))
	f.no(state.ApprovalRequired, profile)
	f.ok(f.opening(1, profile))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, profile))
}
