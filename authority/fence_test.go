package authority_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TestAwaitFence: the wait ends with the fence, not before it and not with another.
func TestAwaitFence(t *testing.T) {
	f := build(t)
	f.create("ci")
	f.create("ci-2")
	f.ledger.HoldFences(true)
	f.ledger.HoldSettling(true)
	r, err := f.service.SuspendVersion(ctx, as("op"), authority.VersionSpec{Key: "ci"})
	if err != nil {
		t.Fatal(err)
	}
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if _, reached := f.service.Await(short, r.Outcome, authority.Fenced); reached {
		t.Fatal("fenced, and no node has acknowledged")
	}
	if _, reached := f.service.Await(ctx, r.Outcome, authority.Committed); !reached {
		t.Error("not committed")
	}
	done := make(chan bool)
	go func() {
		_, reached := f.service.Await(ctx, r.Outcome, authority.Fenced)
		done <- reached
	}()
	f.ledger.Must(t, &command.MarkCheckpoint{}) // another entry wakes the wait and does not end it
	select {
	case <-done:
		t.Fatal("another entry ended the wait")
	case <-time.After(20 * time.Millisecond):
	}
	f.ledger.HoldFences(false)
	if !<-done {
		t.Error("the fence stands, and the wait ended without it")
	}
	short, cancel = context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if _, reached := f.service.Await(short, r.Outcome, authority.Settled); reached {
		t.Error("settled too early")
	}
	f.ledger.HoldSettling(false)
	if _, reached := f.service.Await(ctx, r.Outcome, authority.Settled); !reached {
		t.Error("not settled")
	}
}

// TestAwaitOnANodeThatIsBehind waits for the entry itself first: a View that does not
// know the fence yet says nothing.
func TestAwaitOnANodeThatIsBehind(t *testing.T) {
	f := build(t)
	f.create("ci")
	ahead := state.Outcome{Index: f.ledger.View().Position().Index + 1}
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if _, reached := f.service.Await(short, ahead, authority.Fenced); reached {
		t.Error("a node that is behind said fenced")
	}
	f.ledger.Must(t, &command.MarkCheckpoint{})
	if _, reached := f.service.Await(ctx, ahead, authority.Fenced); !reached {
		t.Error("an entry that took nothing away is waited for")
	}
}

// TestLevelsFollowTheFence: the same verb has them or not, by what it did.
func TestLevelsFollowTheFence(t *testing.T) {
	f := build(t)
	f.create("ci")
	k := f.ledger.View().Key("ci")
	wide, narrow := k.Policy, k.Policy
	wide.Inputs = []string{lifecycle.InputMessage, lifecycle.InputDigest, lifecycle.InputJWS}
	narrow.Inputs = []string{lifecycle.InputDigest}
	for _, c := range []struct {
		p    lifecycle.Policy
		want int
	}{{wide, 1}, {narrow, 3}} {
		r, err := f.service.SetPolicy(ctx, as("op"), "ci", 0, command.SetPolicy{Policy: c.p})
		if err != nil {
			t.Fatal(err)
		}
		if levels := authority.LevelsOf(f.ledger.View(), command.KindSetPolicy, r.Outcome); len(levels) != c.want {
			t.Errorf("inputs %v: levels %v", c.p.Inputs, levels)
		}
	}
}

// TestPlanTellsTheFence: a plan says whether it would take something away, and does not.
func TestPlanTellsTheFence(t *testing.T) {
	f := build(t)
	f.create("ci")
	plan := as("op")
	plan.DryRun = true
	before := f.ledger.View().Position()
	r, err := f.service.Revoke(ctx, plan, authority.RevokeSpec{Key: "ci", Reason: "superseded"})
	if err != nil || r.Fence == nil || r.Fence.Key != "ci" || len(r.Fence.Versions) != 1 {
		t.Errorf("a plan to revoke = %+v, %v", r, err)
	}
	plan = as("op")
	plan.DryRun = true
	r, err = f.service.RotateKey(ctx, plan, "ci", nil)
	if err != nil || r.Fence != nil {
		t.Errorf("a plan to rotate = %+v, %v", r.Fence, err)
	}
	if f.ledger.View().Position().Index != before.Index {
		t.Error("a plan changed something")
	}
}

// TestRemoveNodeAfterItsFence: quarantine, fence, and only then the removal.
func TestRemoveNodeAfterItsFence(t *testing.T) {
	f := build(t)
	f.ledger.HoldFences(true)
	spec := authority.RemoveSpec{Node: "node2", Reason: "burnt down", Lost: true, Patience: 20 * time.Millisecond}
	req := as("admin")
	_, err := f.service.RemoveNode(ctx, req, spec)
	code(t, err, string(state.NotFenced))
	if n := f.ledger.View().Node(f.node2); n.Status != lifecycle.Quarantined || len(f.members.calls) != 0 {
		t.Fatalf("before the fence the node is %s, calls %v", n.Status, f.members.calls)
	}
	_, err = f.service.RemoveNode(ctx, as("aud"), spec)
	code(t, err, "denied")
	_, err = f.service.RemoveNode(ctx, as("admin"), spec) // quarantined already: waits for the same fence
	code(t, err, string(state.NotFenced))
	plan := as("admin")
	plan.DryRun = true
	if _, err := f.service.RemoveNode(ctx, plan, spec); err == nil || !strings.Contains(err.Error(), "may hold a lease until") {
		t.Errorf("the plan did not wait for the fence: %v", err)
	}
	f.ledger.HoldFences(false)
	if _, err = f.service.RemoveNode(ctx, req, spec); err != nil {
		t.Fatal(err)
	}
	if n := f.ledger.View().Node(f.node2); n.Status != lifecycle.Removed || len(f.members.calls) != 1 || !strings.HasPrefix(f.members.calls[0], "remove ") {
		t.Errorf("removed = %+v, calls %v", n, f.members.calls)
	}
}

// TestWithdrawalBounds: what is pending has a bound, what is over has none.
func TestWithdrawalBounds(t *testing.T) {
	f := build(t)
	f.create("ci")
	f.ledger.HoldFences(true)
	f.ledger.HoldSettling(true)
	f.ledger.Unreachable(f.node2)
	r, err := f.service.Revoke(ctx, as("op"), authority.RevokeSpec{Key: "ci", Reason: "keyCompromise"})
	if err != nil {
		t.Fatal(err)
	}
	look := func(after lifecycle.Milliseconds) authority.FenceStatus {
		v := f.ledger.View()
		fence := v.Fence(r.Outcome.Index)
		return authority.FenceStatusOf(v, fence, fence.OpenedAt.Add(after))
	}
	b := authority.BoundsOf(f.ledger.View())
	if b.Committed != 500 || b.Lease != 3750 || b.Fenced != 4250 || b.Settled != 7250 || b.Election != 4000 {
		t.Errorf("bounds = %+v", b)
	}
	open := look(0)
	if open.FencedBy != open.OpenedAt.Add(b.Fenced) || open.SettledBy != open.OpenedAt.Add(b.Settled) || len(open.Ends) != 2 {
		t.Errorf("open = %+v", open)
	}
	for _, e := range open.Ends {
		if e.Outcome != "" || e.At != 0 || e.By != open.OpenedAt.Add(b.Lease) {
			t.Errorf("pending = %+v", e)
		}
	}
	if late := look(lifecycle.Minute); late.FencedBy <= late.OpenedAt.Add(lifecycle.Minute) {
		t.Errorf("after an election the bound lies in the past: %s", late.FencedBy)
	}
	f.ledger.HoldFences(false)
	fenced := look(lifecycle.Second)
	if fenced.FencedBy != 0 || fenced.SettledBy == 0 || len(fenced.Ends) != 2 {
		t.Errorf("fenced = %+v", fenced)
	}
	for _, e := range fenced.Ends {
		if want := map[bool]lifecycle.FenceOutcome{true: lifecycle.LeaseExpired, false: lifecycle.Acked}[e.Node == f.node2]; e.Outcome != want || e.By != 0 {
			t.Errorf("end = %+v, want %s", e, want)
		}
	}
	f.ledger.HoldSettling(false)
	if settled := look(lifecycle.Second); settled.SettledBy != 0 || settled.SettledAt == 0 {
		t.Errorf("settled = %+v", settled)
	}
}
