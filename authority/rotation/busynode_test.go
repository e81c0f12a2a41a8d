package rotation

import (
	"log/slog"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// busyNodeFixture has a new key whose third node responds, but has no key pair yet.
type busyNodeFixture struct {
	*fixture
	loop *Loop
	down bool
}

func newBusyNodeFixture(t *testing.T) *busyNodeFixture {
	t.Helper()
	f := &busyNodeFixture{fixture: newFixture(t)}
	f.loop = New(Config{Ledger: f.Ledger, Clock: f.Clock().Now, Log: slog.New(slog.DiscardHandler),
		Reachable: func(id lifecycle.NodeID) bool { return id != f.nodes[2] || !f.down }})
	f.create("k", tokenPolicy(), f.nodes...)
	f.bind("k", 1, f.nodes[:2]...)
	return f
}

// expectAfter advances the clock, runs one pass of the loop, and checks whether the key is active.
func (f *busyNodeFixture) expectAfter(elapsed time.Duration, wantActive bool) {
	f.t.Helper()
	f.Clock().Advance(elapsed)
	f.loop.pass(f.t.Context(), f.View())
	if active := f.View().Key("k").Active == 1; active != wantActive {
		f.t.Fatalf("after another %s: active = %t, want %t", elapsed, active, wantActive)
	}
}

func TestFirstVersionWaitsForBusyNode(t *testing.T) {
	f := newBusyNodeFixture(t)
	f.expectAfter(30*time.Second, false)
	if waits := Explain(f.View(), "k", f.now()).WaitsFor; len(waits) != 1 || waits[0].Name != "node3" {
		t.Errorf("the version waits for %+v, want node3", waits)
	}
	f.bind("k", 1, f.nodes[2])
	f.expectAfter(0, true)
	if f.View().Instance("k", 1, f.nodes[2]).WaitsForLead() {
		t.Error("the busy node cannot sign until its lead has passed")
	}
}

func TestWaitForBusyNodeIsLimited(t *testing.T) {
	f := newBusyNodeFixture(t)
	f.expectAfter(45*time.Second-time.Millisecond, false)
	f.expectAfter(time.Millisecond, true)
}

func TestWaitForBusyNodeEndsWhenItGoesDown(t *testing.T) {
	f := newBusyNodeFixture(t)
	f.expectAfter(10*time.Second, false)
	f.down = true
	f.expectAfter(time.Second, true)
}

func TestFirstVersionDoesNotWaitForFailedNode(t *testing.T) {
	f := newBusyNodeFixture(t)
	f.Must(t, &command.ReportCondition{Key: "k", Version: 1, Node: f.nodes[2], Condition: lifecycle.Lost, Detail: "unsupported algorithm"})
	f.expectAfter(10*time.Second, true)
}

func TestLaterVersionDoesNotWaitForBusyNode(t *testing.T) {
	f := newBusyNodeFixture(t)
	f.bind("k", 1, f.nodes[2])
	f.expectAfter(0, true)
	prepare := &command.PrepareVersion{Key: "k", Version: 2}
	for _, node := range f.nodes {
		prepare.Instances = append(prepare.Instances, command.Intent{Node: node, CKAID: f.draw()})
	}
	f.Must(t, prepare)
	f.bind("k", 2, f.nodes[:2]...)
	f.expectAfter(10*time.Second, true)
	if f.View().Version("k", 2).PublishedAt == 0 {
		t.Error("version 2 is not published")
	}
}
