package provision

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const testDestroyWait = 7 * 24 * time.Hour

// hurriedErasure returns a node whose clock stood still while a leader advanced the cluster's past
// the destroy_wait of the key k. The node first sees the destruction when its erasure has begun.
func hurriedErasure(t *testing.T, required bool) (f *fixture, nodeTime *time.Time) {
	f = newFixture(t)
	f.made("k")
	policy := f.View().Key("k").Policy
	policy.DestroyWait = lifecycle.Milliseconds(testDestroyWait.Milliseconds())
	f.Must(t, &command.SetPolicy{Key: "k", Policy: policy})
	f.Must(t, &command.Revoke{Key: "k", Reason: lifecycle.Superseded})
	f.Must(t, &command.ScheduleDestroy{Key: "k", Version: 1, DestroyAt: f.Clock().At().Add(policy.DestroyWait)})
	nodeTime = new(f.Clock().Now())
	f.Pass(t, testDestroyWait)
	f.Must(t, &command.BeginErasure{Key: "k", Version: 1})
	if required {
		f.RequireSignatures(t)
	}
	f.restartAt(nodeTime)
	f.pass()
	return f, nodeTime
}

func (f *fixture) restartAt(now *time.Time) {
	f.restart()
	f.r.Clock = func() time.Time { return *now }
}

func TestErasureWaitsOnTheNodesClock(t *testing.T) {
	f, now := hurriedErasure(t, true)
	if s := f.r.State(); f.objects() != 1 || len(s.Unconfirmed) != 1 {
		t.Fatalf("%d key pairs and state %+v, want a postponed erasure", f.objects(), s)
	}
	*now = now.Add(testDestroyWait - time.Second)
	f.restartAt(now)
	if sleep := f.r.pass(context.Background()); f.objects() != 1 || sleep != time.Second {
		t.Fatalf("a second early: %d key pairs, next pass in %s", f.objects(), sleep)
	}
	*now = now.Add(time.Second)
	f.r.pass(context.Background())
	if f.objects() != 0 {
		t.Error("the key pair was not erased after destroy_wait")
	}
}

func TestErasureFollowsTheLogIfSignaturesAreOptional(t *testing.T) {
	f, _ := hurriedErasure(t, false)
	f.expect("optional", "k", lifecycle.Erased)
}

func TestDamagedDestructionsFileRestartsTheWait(t *testing.T) {
	f, now := hurriedErasure(t, true)
	if err := os.WriteFile(filepath.Join(f.notesDir, destructionsFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	*now = now.Add(testDestroyWait)
	f.restartAt(now)
	if f.pass(); f.objects() != 1 {
		t.Error("the key pair was erased although the start of its wait is unknown")
	}
}

func TestSecondDestructionRestartsTheWait(t *testing.T) {
	f := newFixture(t)
	f.made("k")
	f.Must(t, &command.Revoke{Key: "k", Reason: lifecycle.Superseded})
	for range 2 { // the node does not see the cancellation
		f.Clock().Advance(time.Hour)
		f.Must(t, &command.ScheduleDestroy{Key: "k", Version: 1, DestroyAt: f.Clock().At()})
		f.pass()
		if got := f.r.destructions[destructionKey(f.mine("k"))].SeenAt; got != f.Clock().At() {
			t.Errorf("the wait started at %s, want %s", got, f.Clock().At())
		}
		f.Must(t, &command.ScheduleDestroy{Key: "k", Version: 1, Cancel: true})
	}
}

func TestErasureByPolicyWaitsOnTheNodesClock(t *testing.T) {
	f := newFixture(t)
	f.made("k")
	policy := f.View().Key("k").Policy
	policy.EraseSuperseded, policy.DestroyWait = true, lifecycle.Milliseconds(testDestroyWait.Milliseconds())
	f.Must(t, &command.SetPolicy{Key: "k", Policy: policy})
	f.Must(t, &command.ActivateVersion{Key: "k", Version: 1})
	f.Must(t, &command.RecordSamples{Node: f.nodes[0], Samples: []command.Sample{{KID: f.mine("k").KID, Signature: make([]byte, 64)}}})
	f.Must(t, &command.PrepareVersion{Key: "k", Version: 2, Instances: f.secondVersionIntents()})
	f.pass()
	f.Must(t, &command.ActivateVersion{Key: "k", Version: 2, Early: true, Comment: "c"})
	f.pass()
	now := new(f.Clock().Now().Add(testDestroyWait - time.Second))
	f.Pass(t, testDestroyWait)
	f.Must(t, &command.BeginErasure{Key: "k", Version: 1, VerifyOnly: true})
	f.RequireSignatures(t)
	f.restartAt(now)
	for _, want := range []int{2, 1} {
		f.pass()
		if got := f.objects(); got != want {
			t.Errorf("%d key pairs at %s, want %d", got, now, want)
		}
		*now = now.Add(time.Second)
	}
}
