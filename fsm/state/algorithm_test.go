package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fixture) rotationTo(n uint64, alg lifecycle.Algorithm) *command.PrepareVersion {
	return &command.PrepareVersion{Key: ci, Version: n, Instances: intents(ci, n, f.nodes...), Alg: alg}
}

// boundWith is bound for a version with another algorithm.
func (f *fixture) boundWith(n uint64, alg lifecycle.Algorithm) *fixture {
	f.Helper()
	f.ok(f.rotationTo(n, alg))
	for _, node := range f.nodes {
		f.ok(bind(ci, n, node))
	}
	return f
}

// proveAlgorithm records that instances of eu have passed the algorithm test of a version.
func (f *fixture) proveAlgorithm(version uint64, instances ...string) {
	f.Helper()
	c := confirming(eu, f.kids(1), f.kids(1), instances...)
	for i := range c.Items {
		c.Items[i].AlgorithmOf = version
	}
	f.says(c)
}

// wantAlgorithms compares the key's algorithm, followed by that of each version.
func (f *fixture) wantAlgorithms(want ...lifecycle.Algorithm) {
	f.Helper()
	k := f.l.View().Key(ci)
	got := []lifecycle.Algorithm{k.Alg}
	for n := range k.Newest {
		got = append(got, k.ForVersion(n+1).Alg)
	}
	if !slices.Equal(got, want) {
		f.Errorf("algorithms %v, want %v", got, want)
	}
}

const es256, mldsa65 = lifecycle.ES256, lifecycle.MLDSA65

func TestNewAlgorithmIsPublishedAfterProof(t *testing.T) {
	f := consumers(t).boundWith(2, mldsa65)
	publish := &command.PublishVersion{Key: ci, Version: 2}
	wantBlocked := func() {
		t.Helper()
		f.no(state.NotConfirmed, publish)
		f.no(state.NotConfirmed, &command.ActivateVersion{Key: ci, Version: 2, Early: true, Comment: "now"})
		f.no(state.NotConfirmed, &command.SkipGate{Key: ci, Version: 2, Gate: lifecycle.GateActivate, Comment: "now"})
	}
	f.says(confirming(eu, f.kids(1), f.kids(1), "a", "b"))
	wantBlocked()
	f.proveAlgorithm(2, "a")
	wantBlocked()
	f.proveAlgorithm(2, "b")
	f.says(confirming(eu, f.kids(1), f.kids(1), "more-than-expected"))
	wantBlocked()
	f.proveAlgorithm(2, "more-than-expected")
	f.pass(lifecycle.Day) // a proof expires with its confirmation
	wantBlocked()
	f.proveAlgorithm(2, "a", "b")
	f.says(confirming(eu, f.kids(1), nil, "a")) // and is kept by a renewal
	f.ok(publish)
	f.wantAlgorithms(es256, es256, mldsa65)

	f.pass(lifecycle.Hour)
	f.says(confirming(eu, f.kids(1, 2), f.kids(1, 2), "a", "b"))
	f.ok(&command.ActivateVersion{Key: ci, Version: 2})
	f.wantAlgorithms(mldsa65, es256, mldsa65)

	// The consumers still trust version 1, so the way back needs no test.
	f.boundWith(3, es256).ok(&command.PublishVersion{Key: ci, Version: 3})
	f.wantAlgorithms(mldsa65, es256, mldsa65, es256)
}

func TestRollbackRestoresAlgorithm(t *testing.T) {
	f := consumers(t).boundWith(2, mldsa65)
	f.proveAlgorithm(2, "a", "b")
	f.ok(&command.RollBack{Key: ci, Version: 2, Comment: "a verifier failed"})
	f.ok(&command.ResumeRotation{Key: ci})
	f.boundWith(3, mldsa65)
	f.no(state.NotConfirmed, &command.PublishVersion{Key: ci, Version: 3}) // each attempt has its own test
	f.ok(&command.WaiveConsumer{Consumer: eu, Key: ci, Version: 3, Gate: lifecycle.GateActivate, Until: f.now().Add(lifecycle.Day), Comment: "unused"})
	f.ok(&command.PublishVersion{Key: ci, Version: 3})
	f.ok(&command.RollBack{Key: ci, Version: 3, Comment: "again"})
	f.ok(&command.ResumeRotation{Key: ci})
	f.published(4).wantAlgorithms(es256, es256, mldsa65, mldsa65, es256)
}

func TestEmergencyKeepsAlgorithm(t *testing.T) {
	f := consumers(t).boundWith(2, mldsa65)
	f.ok(&command.Replace{Key: ci, Version: 3, Reason: lifecycle.KeyCompromise, Comment: "leak", Instances: intents(ci, 3, f.nodes...)})
	f.ok(bind(ci, 3, f.nodes[0]))
	f.state(3, lifecycle.Active)
	f.wantAlgorithms(es256, es256, mldsa65, es256)
}

func TestSuspendedVersionCannotEscapeTheTest(t *testing.T) {
	f := consumers(t).boundWith(2, mldsa65)
	f.ok(&command.SuspendVersion{Key: ci, Version: 2})
	f.no(state.RotationOpen, f.rotationTo(3, ""))
	f.ok(&command.ResumeVersion{Key: ci, Version: 2})
	f.no(state.NotConfirmed, &command.PublishVersion{Key: ci, Version: 2})
}

// artifactFixture has ci as an artifact key whose first version is ready.
func artifactFixture(t *testing.T, alg lifecycle.Algorithm) *fixture {
	f := newFixture(t)
	create := newKey(ci, f.nodes...)
	create.Purpose, create.Alg, create.Policy = lifecycle.ForArtifact, alg, lifecycle.DefaultPolicy(lifecycle.ForArtifact, alg)
	f.ok(create)
	for _, node := range f.nodes {
		f.ok(bind(ci, 1, node))
	}
	return f
}

func TestRestoreFromBeforeMoveKeepsDigests(t *testing.T) {
	lost, restored := artifactFixture(t, es256), artifactFixture(t, es256)
	for _, f := range []*fixture{lost, restored} {
		f.ok(&command.ActivateVersion{Key: ci, Version: 1})
	}
	lost.boundWith(2, mldsa65).ok(&command.ActivateVersion{Key: ci, Version: 2, Early: true, Comment: "now"})
	narrower := lost.l.View().Key(ci).Policy
	narrower.AllowedCallers = []string{"release"}
	lost.ok(&command.SetPolicy{Key: ci, Policy: narrower})
	err := lost.l.View().Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool {
		if w.Kind == lifecycle.PolicyNarrowed {
			restored.forged(*w)
		}
		return true
	})
	if p := restored.l.View().Key(ci).Policy; err != nil || !p.Allows(lifecycle.InputDigest) || !slices.Equal(p.AllowedCallers, narrower.AllowedCallers) {
		t.Errorf("inputs %v and callers %v (%v), want digests and only release", p.Inputs, p.AllowedCallers, err)
	}
}

// moveTo activates a new version with another algorithm.
func (f *fixture) moveTo(alg lifecycle.Algorithm) {
	f.Helper()
	n := f.l.View().Key(ci).Newest + 1
	f.boundWith(n, alg).ok(&command.ActivateVersion{Key: ci, Version: n, Early: true, Comment: "now"})
}

// The record is from a time when the key had ES256, and the restored key signs no digests.
func TestRestoredMLDSAKeyKeepsLaterRestrictions(t *testing.T) {
	messages := []string{lifecycle.InputMessage}
	both := []string{lifecycle.InputMessage, lifecycle.InputDigest}
	sha384 := []lifecycle.Hash{lifecycle.SHA384}
	for name, tc := range map[string]struct {
		created lifecycle.Algorithm
		inputs  []string
		hashes  []lifecycle.Hash
	}{
		"digests removed":       {es256, messages, nil},
		"hashes restricted":     {es256, both, sha384},
		"created with ML-DSA":   {mldsa65, both, sha384},
		"digests not withdrawn": {es256, both, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := artifactFixture(t, tc.created)
			f.ok(&command.ActivateVersion{Key: ci, Version: 1})
			if tc.created != mldsa65 {
				f.moveTo(mldsa65)
			}
			limit := f.l.View().Key(ci).Policy
			limit.Inputs, limit.Hashes, limit.AllowedCallers = tc.inputs, tc.hashes, []string{"release"}
			g := f.forged(lifecycle.Withdrawal{Kind: lifecycle.PolicyNarrowed, Key: ci, Remaining: &lifecycle.Remaining{Policy: &limit}})
			if callers := f.l.View().Key(ci).Policy.AllowedCallers; g.Code != state.OK || !slices.Equal(callers, limit.AllowedCallers) {
				t.Errorf("got %+v and the callers %v, want only release", g, callers)
			}
			f.moveTo(es256)
			if p := f.l.View().Key(ci).Policy; !slices.Equal(p.Inputs, tc.inputs) || !slices.Equal(p.Hashes, tc.hashes) {
				t.Errorf("with ES256, got the inputs %v and hashes %v, want %v and %v", p.Inputs, p.Hashes, tc.inputs, tc.hashes)
			}
		})
	}
}

func TestPolicyFollowsAlgorithm(t *testing.T) {
	f := artifactFixture(t, es256)
	activate := func(n uint64, wantInputs ...string) {
		t.Helper()
		f.ok(&command.ActivateVersion{Key: ci, Version: n, Early: true, Comment: "now"})
		if got := f.l.View().Key(ci).Policy.Inputs; !slices.Equal(got, wantInputs) {
			t.Errorf("version %d signs %v, want %v", n, got, wantInputs)
		}
	}
	activate(1, lifecycle.InputMessage, lifecycle.InputDigest)
	f.boundWith(2, mldsa65)
	digestsOnly := f.l.View().Key(ci).Policy
	digestsOnly.Inputs = []string{lifecycle.InputDigest}
	f.no(state.Invalid, &command.SetPolicy{Key: ci, Policy: digestsOnly})
	activate(2, lifecycle.InputMessage)
	f.boundWith(3, lifecycle.ES384)
	activate(3, lifecycle.InputMessage, lifecycle.InputDigest)
	f.ok(&command.SetPolicy{Key: ci, Policy: digestsOnly})
	f.no(state.Invalid, f.rotationTo(4, mldsa65))
}

func TestIssuerKeepsAlgorithm(t *testing.T) {
	p := newPKI(t)
	p.no(state.Invalid, &command.PrepareVersion{Key: corp, Version: 2, Instances: intents(corp, 2, p.nodes...), Alg: lifecycle.ES384})
}

func TestLeaderCannotChangeAlgorithm(t *testing.T) {
	f := newFixture(t).active(1)
	f.requireSignaturesWithClock()
	f.pass(policy().RotateEvery)
	f.unsigned(state.SignatureRequired, f.rotationTo(2, mldsa65))
	f.unsigned(state.OK, f.rotationTo(2, ""))
}

func TestAlgorithmsNeedFormat6(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5).active(1)
	create := newKey("pq", f.nodes...)
	create.Alg = mldsa65
	f.no(state.FormatTooLow, create)
	f.no(state.FormatTooLow, f.rotationTo(2, lifecycle.ES384))
	large := bind(ci, 2, f.nodes[0])
	large.SPKI = make([]byte, command.MaxSPKIBytes+1)
	f.prepared(2).no(state.FormatTooLow, large)
}

// A node of an older release cannot read such a plan, so it would not execute it.
func TestPlansWithAlgorithmsNeedFormat6(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5).active(1)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals, s.BreakGlass = allRules(), []string{ledgertest.Admin} }))
	rotation := f.rotationTo(2, lifecycle.ES384)
	f.no(state.FormatTooLow, f.opening(1, rotation))
	f.no(state.FormatTooLow, f.execution(1, rotation))
	f.no(state.FormatTooLow, &command.BreakGlass{Plan: command.PlanOf(rotation), Reason: "now"})
}

func TestNewAlgorithmFollowsPolicyRule(t *testing.T) {
	f := governed(t)
	rotation := f.rotationTo(2, mldsa65)
	f.no(state.ApprovalRequired, rotation)
	f.ok(f.opening(1, rotation))
	if p := f.proposal(1); p.Verb != lifecycle.ApprovePolicy || !slices.Contains(p.Intent, "algorithm: ML-DSA-65") {
		t.Errorf("the proposal has the verb %s and the lines %q", p.Verb, p.Intent)
	}
	f.no(state.NotApproved, f.execution(1, rotation))
	f.approvedBy(1, "alice", "bob")
	f.no(state.IntentMismatch, f.execution(1, f.rotationTo(2, lifecycle.MLDSA44)))
	f.ok(f.execution(1, rotation))
	f.wantAlgorithms(es256, es256, mldsa65)
}

func TestApprovedAlgorithmIsForOneVersion(t *testing.T) {
	f := governed(t)
	f.ok(f.opening(1, f.rotationTo(2, mldsa65)))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.rotationTo(2, "")) // a plain rotation needs no approval
	f.ok(&command.Revoke{Key: ci, Versions: []uint64{2}, Reason: lifecycle.Superseded})
	f.no(state.Conflict, f.execution(1, f.rotationTo(2, mldsa65)))
	f.no(state.IntentMismatch, f.execution(1, f.rotationTo(3, mldsa65)))
}
