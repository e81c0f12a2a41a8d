package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestOpeningRefusals(t *testing.T) {
	f := governed(t)
	f.no(state.IllegalTransition, f.opening(1, early(1))) // it was never possible: say so before anybody approves
	f.no(state.ApprovalNotNeeded, f.opening(1, f.change(func(p *lifecycle.Policy) { p.MaxTTL -= lifecycle.Minute })))
	late := f.opening(1, resume(1))
	late.ExpiresAt = f.l.Clock().At().Add(command.MaxProposalLife + 1)
	f.no(state.Invalid, late)
	late.ExpiresAt = f.l.Clock().At()
	f.no(state.Invalid, late)
	for n := range command.MaxOpenOfOne {
		f.ok(f.opening(n, resume(1)))
	}
	f.no(state.LimitReached, f.opening(1000, resume(1)))
	if o := f.as("bob", f.opening(1000, resume(1))); !o.OK() {
		t.Errorf("somebody else: %+v", o)
	}
}

func TestRulesName(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(approver("keyless"))
	f.ok(person("roleless"))
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	rules := func(names ...string) *command.SetSettings {
		return f.settings(func(s *lifecycle.Settings) {
			s.Approvals = allRules()
			s.Approvals[0].Approvers, s.Approvals[0].Needs = names, 1
		})
	}
	f.no(state.PrincipalNotFound, rules("nobody"))
	f.no(state.Invalid, rules("roleless"))
	f.no(state.Invalid, rules("keyless"))
	f.no(state.Invalid, f.settings(func(s *lifecycle.Settings) { s.BreakGlass = []string{"alice"} }))
	own := f.change(func(p *lifecycle.Policy) { p.Approvals = allRules()[:1] })
	f.no(state.Invalid, own) // a key's rules stand on the cluster's
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules()[5:7] }))
	f.no(state.ApprovalRequired, own) // no rule for key.policy: then the one for the cluster's rules
	f.ok(f.opening(1, own))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, own))
	none := f.settings(func(s *lifecycle.Settings) { s.Approvals = nil })
	f.no(state.Invalid, f.opening(2, none)) // the key's would hang in the air
	f.ok(suspend(1))
	f.no(state.ApprovalRequired, resume(1))
}

func TestBreakGlass(t *testing.T) {
	f := governed(t)
	glass := &command.BreakGlass{Plan: command.PlanOf(resume(1)), Reason: "both approvers are on one plane"}
	f.no(state.Denied, glass)
	set := f.settings(func(s *lifecycle.Settings) { s.BreakGlass = []string{ledgertest.Admin} })
	f.ok(f.opening(1, set))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, set))
	f.no(state.ApprovalRequired, resume(1)) // never by accident
	f.refused(state.Denied, "alice", glass)
	size := f.l.View().Position().LogSize
	o := f.ok(glass)
	f.state(1, lifecycle.Active)
	if b := f.l.View().Cluster().BrokenGlass; b == nil || b.By != ledgertest.Admin || b.Subject != "ci/1" || b.Index != o.Index || b.Reason != glass.Reason {
		t.Errorf("status would say %+v", b)
	}
	var kinds []string
	if err := f.l.View().Leaves(size, func(_ uint64, l *state.Leaf, _ []byte) bool { kinds = append(kinds, l.Kind); return true }); err != nil {
		t.Fatal(err)
	}
	if want := []string{"proposal.break_glass", "key.resumed"}; !slices.Equal(kinds, want) {
		t.Errorf("leaves %q, want %q", kinds, want)
	}
	f.no(state.ApprovalNotNeeded, &command.BreakGlass{Plan: command.PlanOf(f.change(func(p *lifecycle.Policy) { p.MaxTTL -= 1000 })), Reason: "no need"})
}

// TestWhatNeedsApproval is the table of commands and rules in force.
func TestWhatNeedsApproval(t *testing.T) {
	f := governed(t)
	carl := signer("carl", "*")
	f.ok(f.opening(1, carl))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, carl))
	f.ok(f.sealing(0, 1, ""))
	wide := func(edit func(*lifecycle.Policy)) command.Body { return f.change(edit) }
	admin := []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
	role := func(name string, r lifecycle.Role) command.Body {
		return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: r, Keys: "x-*"}}}}
	}
	for what, c := range map[string]struct {
		body command.Body
		code state.Code
	}{
		"resume":                  {resume(1), state.ApprovalRequired},
		"early activation":        {early(1), state.ApprovalRequired},
		"destruction":             {destroyAt(1, 1<<41), state.ApprovalRequired},
		"a longer life of tokens": {wide(func(p *lifecycle.Policy) { p.MaxTTL++ }), state.ApprovalRequired},
		"a shorter lead":          {wide(func(p *lifecycle.Policy) { p.Lead-- }), state.ApprovalRequired},
		"a shorter wait":          {wide(func(p *lifecycle.Policy) { p.DestroyWait-- }), state.ApprovalRequired},
		"the key's own milder rule": {wide(func(p *lifecycle.Policy) {
			p.Approvals = []lifecycle.ApprovalRule{{Verb: lifecycle.ApproveDestroy, Needs: 1, Approvers: []string{"alice"}}}
		}), state.ApprovalRequired},
		"oneself as approver":              {f.settings(func(s *lifecycle.Settings) { s.Approvals[7].Approvers[2] = "mallory" }), state.ApprovalRequired},
		"fewer needed":                     {f.settings(func(s *lifecycle.Settings) { s.Approvals[0].Needs = 1 }), state.ApprovalRequired},
		"an approver less":                 {f.settings(func(s *lifecycle.Settings) { s.Approvals[0].Approvers = s.Approvals[0].Approvers[1:] }), state.ApprovalRequired},
		"one rule less":                    {f.settings(func(s *lifecycle.Settings) { s.Approvals = s.Approvals[1:] }), state.ApprovalRequired},
		"no rules":                         {f.settings(func(s *lifecycle.Settings) { s.Approvals = nil }), state.ApprovalRequired},
		"glass to break":                   {f.settings(func(s *lifecycle.Settings) { s.BreakGlass = []string{ledgertest.Admin} }), state.ApprovalRequired},
		"another key of an approver":       {replace(approver("alice", ed25519Key("mallory"))), state.ApprovalRequired},
		"one more key of an approver":      {replace(approver("alice", ed25519Key("alice"), ed25519Key("mallory"))), state.ApprovalRequired},
		"a signer with fewer keys":         {&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "carl", Kind: carl.Principal.Kind, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "x-*"}}, Certs: carl.Principal.Certs}}, ""},
		"no role for an approver":          {replace(person("alice")), state.ApprovalRequired},
		"an approver's role for another":   {approver("mallory", ed25519Key("mallory")), state.ApprovalRequired},
		"another admin":                    {&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "mallory", Kind: lifecycle.Person, Grants: admin}}, state.ApprovalRequired},
		"a signer who becomes admin":       {&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "carl", Kind: lifecycle.Person, Grants: admin}}, state.ApprovalRequired},
		"an operator to ask in one's name": {role("puppet", lifecycle.Operator), state.ApprovalRequired},
		"an approver revoked":              {&command.RevokePrincipal{Name: "bob"}, ""}, // one person must be enough
		"a seal lifted":                    {&command.LiftSeal{Node: f.nodes[0], ID: sealID(1)}, state.ApprovalRequired},
		"a token in an approver's name":    {f.token("token-alice", "alice"), state.ApprovalRequired},
		"a new key with milder rules": {func() command.Body {
			k := newKey("fresh", f.nodes...)
			k.Policy.Approvals = []lifecycle.ApprovalRule{{Verb: lifecycle.ApproveDestroy, Needs: 1, Approvers: []string{"alice"}}}
			return k
		}(), state.Invalid},

		"revocation":                  {revoke(lifecycle.KeyCompromise), ""},
		"a hold":                      {revoke(lifecycle.CertificateHold), state.IllegalTransition},
		"a narrower policy":           {wide(func(p *lifecycle.Policy) { p.MaxTTL -= 1000 }), ""},
		"the same settings":           {f.settings(func(*lifecycle.Settings) {}), ""},
		"another setting":             {f.settings(func(s *lifecycle.Settings) { s.PublicURL = "https://x.example" }), state.ApprovalRequired},
		"a signer":                    {role("carla", lifecycle.Signer), state.ApprovalRequired},
		"an auditor":                  {role("carla", lifecycle.Auditor), state.ApprovalRequired},
		"another way in for a signer": {replace(signer("carl", "*", certA)), state.ApprovalRequired},
		"fewer keys for a signer":     {replace(signer("carl", "x-*")), ""},
		"a signer revoked":            {&command.RevokePrincipal{Name: "carl"}, ""},
		"a token of a signer":         {f.token("token-carl", "carl"), state.ApprovalRequired},
		"quarantine":                  {&command.SetNodeStatus{ID: f.nodes[0], Status: lifecycle.Quarantined}, ""},
		"a rotation":                  {&command.PrepareVersion{Key: ci, Version: 2, Instances: intents(ci, 2, f.nodes...)}, ""},
		"a destruction called off":    {cancelDestroy(1), state.IllegalTransition},
	} {
		if o := state.DryRun(f.l.View(), f.l.Command(c.body)); o.Code != c.code {
			t.Errorf("%s: %q (%s), want %q", what, o.Code, o.Detail, c.code)
		}
		if rule := f.l.View().RuleFor(c.body); (rule != nil) != (c.code == state.ApprovalRequired) {
			t.Errorf("%s: rule %+v", what, rule)
		}
	}
}

// TestOnePersonRevokesAnybody: a stolen laptop waits for nobody.
func TestOnePersonRevokesAnybody(t *testing.T) {
	f := governed(t)
	boss := approver("boss")
	boss.Principal.Grants = []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
	f.ok(f.opening(1, boss))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, boss))
	if c := f.l.View().Principal("boss").Created; len(c.Approvals) != 2 || c.Approvals[0].By != "alice" || c.Approvals[1].By != "bob" || c.Approvals[1].At == 0 {
		t.Errorf("made by %+v", c) // who agreed is remembered with what came of it
	}
	f.ok(&command.RevokePrincipal{Name: "boss"})
	f.ok(&command.RevokePrincipal{Name: "carol"}) // two of three are left
	o := f.no(state.NotEnoughApprovers, &command.RevokePrincipal{Name: "bob"})
	for _, say := range []string{"the cluster's rule for key.resume needs 2 approvers", "without bob 1 would be left", "break the glass"} {
		if !strings.Contains(o.Detail, say) {
			t.Errorf("%q does not say %q", o.Detail, say)
		}
	}
	f.no(state.PrincipalNotFound, &command.RevokePrincipal{Name: "nobody"})
	f.no(state.ApprovalNotNeeded, f.opening(2, &command.RevokePrincipal{Name: "bob"})) // approvals would not help: the rule must change
}

// TestRevocationSparesTheRulesOfKeys as it spares those of the cluster.
func TestRevocationSparesTheRulesOfKeys(t *testing.T) {
	f := governed(t)
	f.ok(f.change(func(p *lifecycle.Policy) {}))
	rule := f.change(func(p *lifecycle.Policy) {
		p.Approvals = []lifecycle.ApprovalRule{{Verb: lifecycle.ApproveDestroy, Needs: 3, Approvers: approverNames}}
	})
	f.ok(f.opening(1, rule))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, rule))
	o := f.no(state.NotEnoughApprovers, &command.RevokePrincipal{Name: "carol"})
	if !strings.Contains(o.Detail, "the key ci's rule for key.destroy needs 3 approvers") {
		t.Errorf("%q", o.Detail)
	}
}

// TestRevocationOfOneWhoCouldNotApprove leaves a rule no worse than it was.
func TestRevocationOfOneWhoCouldNotApprove(t *testing.T) {
	f := governed(t)
	without := replace(approver("carol"))
	f.ok(f.opening(1, without))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, without))
	f.ok(&command.RevokePrincipal{Name: "carol"})
}

func TestBrokenGlassRevokesAnybody(t *testing.T) {
	f := governed(t)
	set := f.settings(func(s *lifecycle.Settings) { s.BreakGlass = []string{ledgertest.Admin} })
	f.ok(f.opening(1, set))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, set))
	glass := func(name string) *command.BreakGlass {
		return &command.BreakGlass{Plan: command.PlanOf(&command.RevokePrincipal{Name: name}), Reason: "bob has left with his key"}
	}
	f.no(state.ApprovalNotNeeded, glass("carol"))
	f.ok(&command.RevokePrincipal{Name: "carol"})
	f.no(state.NotEnoughApprovers, &command.RevokePrincipal{Name: "bob"})
	f.ok(glass("bob"))
	if p := f.l.View().Principal("bob"); p.RevokedAt == 0 {
		t.Error("not revoked")
	}
	if b := f.l.View().Cluster().BrokenGlass; b == nil || b.Subject != "bob" {
		t.Errorf("status would say %+v", b)
	}
}

// TestSignersBeforeTheFormat: nodes of the release ask nobody about signers.
func TestSignersBeforeTheFormat(t *testing.T) {
	for format, want := range map[uint64]state.Code{command.Format4 - 1: "", command.Format4: state.ApprovalRequired} {
		f := newFixtureWithFormat(t, format)
		f.ok(approver("alice", ed25519Key("alice")))
		s := lifecycle.DefaultSettings()
		for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
			s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"alice"}})
		}
		f.ok(&command.SetSettings{Settings: s})
		if o := f.l.Do(t, signer("erin", "*")); o.Code != want {
			t.Errorf("format %d: %q (%s), want %q", format, o.Code, o.Detail, want)
		}
	}
}

func sshLifetime(ttl lifecycle.Milliseconds) *command.SetPolicy {
	policy := lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256)
	policy.MaxTTL, policy.VerifyWindow = ttl, max(policy.VerifyWindow, ttl)
	return &command.SetPolicy{Key: "ssh", Policy: policy}
}

func (f *fixture) withSSHLifetime(ttl lifecycle.Milliseconds) *fixture {
	f.Helper()
	f.ok(&command.CreateKey{Name: "ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy: sshLifetime(ttl).Policy, Instances: []command.Intent{{Node: f.nodes[0], CKAID: ledgertest.CKAID("ssh")}}})
	return f
}

func TestRemovingSSHLifetimeNeedsApproval(t *testing.T) {
	f := governed(t).withSSHLifetime(0)
	f.ok(sshLifetime(lifecycle.Day))
	f.refused(state.ApprovalRequired, ledgertest.Admin, sshLifetime(0))
}

func TestFirstSSHLifetimeNarrows(t *testing.T) {
	if newFixtureWithFormat(t, command.Format7).withSSHLifetime(0).opensFence(sshLifetime(lifecycle.Day)) {
		t.Error("format 7 opened a fence, unlike released nodes")
	}
	lost, restored := newFixture(t).withSSHLifetime(0), newFixture(t).withSSHLifetime(0)
	if !lost.opensFence(sshLifetime(lifecycle.Day)) {
		t.Error("the limit opened no fence")
	}
	restored.reapplyFrom(lost)
	if got := restored.l.View().Key("ssh").Policy.MaxTTL; got != lifecycle.Day {
		t.Errorf("max_ttl after a restore = %s, want one day", got)
	}
}

func TestReappliedSSHLifetimeFitsVerifyWindow(t *testing.T) {
	f := newFixture(t).withSSHLifetime(0)
	g := f.forged(lifecycle.Withdrawal{Kind: lifecycle.PolicyNarrowed, Key: "ssh", Remaining: &lifecycle.Remaining{Policy: &sshLifetime(60 * lifecycle.Day).Policy}})
	if got := f.l.View().Key("ssh").Policy; got.MaxTTL != got.VerifyWindow || !g.NeedsReview() {
		t.Errorf("got max_ttl %s and %+v, want %s and a review", got.MaxTTL, g, got.VerifyWindow)
	}
}

func TestLeaderKeepsSSHLifetimeBeforeFormat8(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format7).withSSHLifetime(lifecycle.Day)
	if o := state.DryRun(f.l.View(), f.l.Command(sshLifetime(0))); !o.OK() {
		t.Errorf("without approval rules: %v", o.Err())
	}
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	cmd := f.l.Command(sshLifetime(0))
	if o := state.DryRun(f.l.View(), cmd); o.Code != state.FormatTooLow {
		t.Errorf("dry run: got %+v, want %s", o, state.FormatTooLow)
	}
	if o, err := f.l.Propose(t.Context(), cmd); err != nil || !o.OK() {
		t.Errorf("a released leader's entry: got %+v and %v, want it applied", o, err)
	}
}
