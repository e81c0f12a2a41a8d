package state_test

import (
	"fmt"
	"slices"
	"strings"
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

func TestDelegatedSubordinateRequiresFormat6(t *testing.T) {
	for _, ca := range []lifecycle.SubordinateCA{
		{Requesters: []string{"mesh"}},
		{Names: lifecycle.NameConstraints{PermittedDNS: []string{"{requester}.test"}}},
		{Names: lifecycle.NameConstraints{PermittedURIs: []string{"{requester}.test"}}},
	} {
		profile := subordinateProfile()
		profile.Terms.CA = &ca
		newFixtureWithFormat(t, command.Format6).ok(profile)
		old := newFixtureWithFormat(t, command.Format5)
		if strings.Contains(fmt.Sprint(ca.Names), "{requester}") {
			old.ok(profile) // as older nodes do
			continue
		}
		old.no(state.FormatTooLow, profile)
		narrowed := &lifecycle.Withdrawal{Kind: lifecycle.ProfileNarrowed, Remaining: &lifecycle.Remaining{Profile: &profile.Terms}}
		if got := command.WithdrawalFormat(narrowed); got != command.Format6 {
			t.Errorf("a withdrawal with %+v needs format %d", ca, got)
		}
	}
}

func TestAddingCARequesterNeedsApproval(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format6)
	with := func(requesters ...string) *command.SetProfile {
		profile := subordinateProfile()
		profile.Terms.CA.Requesters = requesters
		return profile
	}
	f.ok(with("mesh"))
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	f.no(state.ApprovalRequired, with("mesh", "other"))
	f.ok(with())
}
