package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

var eraseFirst = &command.BeginErasure{Key: ci, Version: 1, VerifyOnly: true}

func erasingAfter(wait lifecycle.Milliseconds) *command.SetPolicy {
	p := policy()
	p.EraseSuperseded, p.DestroyWait = true, wait
	return &command.SetPolicy{Key: ci, Policy: p}
}

// sampled returns a key that erases after a day. The given nodes have stored samples of its version 1.
func sampled(t *testing.T, nodes ...int) *fixture {
	f := newFixture(t).active(1)
	f.ok(erasingAfter(lifecycle.Day))
	for _, n := range nodes {
		f.ok(&command.RecordSamples{Node: f.nodes[n], Samples: []command.Sample{{KID: f.instance(1, n).KID, Signature: make([]byte, 64)}}})
	}
	return f
}

func erasureDue(t *testing.T) *fixture {
	f := sampled(t, 0, 1, 2).active(2)
	f.pass(lifecycle.Day)
	return f
}

func (f *fixture) eraseFirstVersion() {
	f.ok(eraseFirst)
	for _, node := range f.nodes {
		f.ok(&command.ConfirmErased{Key: ci, Version: 1, Node: node, Evidence: "gone"})
	}
}

func TestErasedVersionStaysTrustedUntilDestroyed(t *testing.T) {
	f := erasureDue(t)
	f.eraseFirstVersion()
	f.state(1, lifecycle.Deactivated)
	f.trusts(1, 0, 1, 2)
	f.no(state.IllegalTransition, eraseFirst)

	f.ok(&command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: f.l.Clock().At().Add(lifecycle.Day)})
	f.pass(lifecycle.Day)
	f.ok(&command.BeginErasure{Key: ci, Version: 1})
	f.state(1, lifecycle.Destroyed)
	f.trusts(1)
}

func TestErasureByPolicyIsRefused(t *testing.T) {
	off := &command.SetPolicy{Key: ci, Policy: policy()}
	for name, test := range map[string]struct {
		code    state.Code
		changes []command.Body
	}{
		"disabled":     {state.IllegalTransition, []command.Body{off}},
		"just enabled": {state.WaitNotPassed, []command.Body{off, erasingAfter(lifecycle.Day)}},
		"early":        {state.WaitNotPassed, []command.Body{erasingAfter(lifecycle.Day + 1)}},
		"paused":       {state.RotationPaused, []command.Body{&command.PauseRotation{Key: ci, Reason: "r"}}},
		"suspended":    {state.IllegalTransition, []command.Body{suspend(1)}},
		"revoked":      {state.IllegalTransition, []command.Body{revoke(lifecycle.Superseded, 1)}},
		"kept": {state.IllegalTransition, []command.Body{
			&command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: command.MaxInstant},
			&command.ScheduleDestroy{Key: ci, Version: 1, Cancel: true}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := erasureDue(t)
			for _, change := range test.changes {
				f.ok(change)
			}
			f.no(test.code, eraseFirst)
		})
	}
	t.Run("missing sample", func(t *testing.T) {
		f := sampled(t, 0, 1).active(2)
		f.pass(lifecycle.Day)
		f.no(state.NotReady, eraseFirst)
	})
	t.Run("successor not active", func(t *testing.T) {
		f := sampled(t, 0, 1, 2).published(2)
		f.ok(&command.DeactivateVersion{Key: ci, Version: 1})
		f.pass(lifecycle.Day)
		f.no(state.IllegalTransition, eraseFirst)
	})
	t.Run("format 7", func(t *testing.T) {
		f := newFixtureWithFormat(t, command.Format7).active(1)
		f.no(state.FormatTooLow, erasingAfter(0))
		f.no(state.FormatTooLow, eraseFirst)
		c := newKey("other", f.nodes...)
		c.Policy.EraseSuperseded = true
		f.no(state.FormatTooLow, c)
	})
	t.Run("CA", func(t *testing.T) {
		p := lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256)
		p.EraseSuperseded = true
		if p.Check(lifecycle.ForCertificate, lifecycle.ES256) == nil {
			t.Error("a CA may erase the keys that sign its CRLs")
		}
	})
}

func TestRevocationBeforeAndAfterErasure(t *testing.T) {
	f := erasureDue(t)
	ofNode := func(n int, reason lifecycle.Reason) *command.Revoke {
		return &command.Revoke{Key: ci, Versions: []uint64{1}, Node: f.nodes[n], Reason: reason}
	}
	f.ok(ofNode(0, lifecycle.KeyCompromise))
	f.eraseFirstVersion()
	f.trusts(1, 1, 2)
	f.no(state.InstanceNotFound, ofNode(1, lifecycle.Superseded))
	f.ok(ofNode(1, lifecycle.KeyCompromise))
	f.trusts(1, 2)
	f.ok(revoke(lifecycle.KeyCompromise, 1))
	f.trusts(1)
	for n := range f.nodes {
		if i := f.instance(1, n); i.Condition != lifecycle.InstanceBad || !i.IsErased() {
			t.Errorf("instance %d is %s, erased: %t", n, i.Condition, i.IsErased())
		}
	}
}

func TestErasurePolicyNeedsBothRules(t *testing.T) {
	f := erasureDue(t)
	f.ok(&command.SetPolicy{Key: ci, Policy: policy()})
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) {
		s.Approvals = allRules()
		for verb, name := range map[lifecycle.ApprovalVerb]string{lifecycle.ApprovePolicy: "alice", lifecycle.ApproveDestroy: "bob"} {
			*lifecycle.Rule(s.Approvals, verb) = lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{name}}
		}
	}))
	enable, shorten := erasingAfter(policy().DestroyWait), erasingAfter(0)
	for n, step := range []struct {
		change        command.Body
		first, second string
	}{{enable, "bob", "alice"}, {shorten, "alice", "bob"}} {
		f.no(state.ApprovalRequired, step.change)
		f.ok(f.opening(n, step.change))
		f.approvedBy(n, step.first)
		f.no(state.NotApproved, f.execution(n, step.change))
		f.approvedBy(n, step.second)
		f.ok(f.execution(n, step.change))
	}
	f.ok(eraseFirst)
	f.ok(erasingAfter(lifecycle.Day))

	create := newKey("other", f.nodes...)
	create.Policy.EraseSuperseded = true
	f.no(state.Invalid, create)
}

func TestErasurePolicyNeedsPermission(t *testing.T) {
	v := newFixture(t).active(1).l.View()
	for role, want := range map[lifecycle.Role]bool{lifecycle.Operator: true, lifecycle.Signer: false} {
		p := &lifecycle.Principal{Name: "p", Grants: []lifecycle.Grant{{Role: role, Keys: "*"}}}
		if why := v.MissingReferencePermission(p, erasingAfter(0)); (why == "") != want {
			t.Errorf("%s: denial %q, want allowed: %t", role, why, want)
		}
	}
}

// restoreFirstNode begins an epoch on a new node that has the key store of the first.
func (f *fixture) restoreFirstNode(held bool) lifecycle.NodeID {
	restored := ledgertest.Record(ledgertest.NodeID("restored"), "restored")
	begin := &command.BeginEpoch{Epoch: 2, Incarnation: restored.Incarnation, Gone: f.nodes[1:], Held: held, Statement: "s", Node: &restored, Replaces: f.nodes[0]}
	o, err := f.l.Propose(f.Context(), &command.Command{Header: command.Header{At: f.now(), Actor: ledgertest.Admin, Node: restored.ID}, Body: begin})
	if err != nil || !o.OK() {
		f.Fatalf("restore: %+v, %v", o, err)
	}
	return restored.ID
}

func TestRecoveryDelaysErasure(t *testing.T) {
	for _, held := range []bool{true, false} {
		f := erasureDue(t)
		want := f.now().Add(lifecycle.Day)
		if held {
			want = 0
		}
		f.restoreFirstNode(held)
		v := f.l.View()
		if got := v.ErasureDueAt(v.Key(ci), v.Version(ci, 1)); got != want {
			t.Errorf("held = %t: due at %s, want %s", held, got, want)
		}
	}
}

func TestErasureWaitsFromTheWallTimeOfARecovery(t *testing.T) {
	f := erasureDue(t)
	f.restoreFirstNode(false)
	wallTime := f.now().Add(30 * lifecycle.Day)
	f.ok(&command.RecordLostVersions{At: wallTime})
	v := f.l.View()
	if got, want := v.ErasureDueAt(v.Key(ci), v.Version(ci, 1)), wallTime.Add(lifecycle.Day); got != want {
		t.Errorf("due at %s, want %s", got, want)
	}
}

func TestErasedKeyPairsStayWithThePredecessor(t *testing.T) {
	for _, revoked := range [][]uint64{{2}, {1, 2}} {
		f := erasureDue(t)
		f.eraseFirstVersion()
		f.ok(revoke(lifecycle.KeyCompromise, revoked...))
		id := f.restoreFirstNode(false)
		v := f.l.View()
		if got, want := len(v.TrustedPredecessors(v.Node(id))), 2-len(revoked); got != want {
			t.Errorf("with versions %v revoked: got %d predecessors, want %d", revoked, got, want)
		}
	}
}
