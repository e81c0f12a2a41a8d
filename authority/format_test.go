package authority_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestFormatRisesADayAfterTheLastUpgrade: until then every node can go back to the
// program it came from, and one that was not upgraded holds it for ever.
func TestFormatRisesADayAfterTheLastUpgrade(t *testing.T) {
	f := buildWithFormat(t, command.MaxFormat-1)
	is := func(want uint64, when string) {
		t.Helper()
		if f := f.ledger.View().Cluster().Format; f != want {
			t.Fatalf("%s: the format is %d, want %d", when, f, want)
		}
	}
	upgrade := func(format uint64) {
		n := f.ledger.View().Node(f.node2)
		f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: format, Version: n.Version, Driver: n.Driver})
	}
	upgrade(command.MaxFormat - 1)
	tasks := authority.NewLeaderTasks(f.service)
	f.ledger.Pass(t, 48*time.Hour)
	tasks.RunDue(ctx, f.ledger.View())
	is(command.MaxFormat-1, "one node has the older program")

	upgrade(command.MaxFormat)
	tasks.RunDue(ctx, f.ledger.View())
	is(command.MaxFormat-1, "the last node was just upgraded")
	f.ledger.Pass(t, 23*time.Hour)
	tasks.RunDue(ctx, f.ledger.View())
	is(command.MaxFormat-1, "23 hours later")
	authority.NewLeaderTasks(f.service).RunDue(ctx, f.ledger.View())
	is(command.MaxFormat-1, "another node leads, 23 hours later")
	upgrade(command.MaxFormat - 1) // the way back is open
	upgrade(command.MaxFormat)
	f.ledger.Pass(t, 2*time.Hour)
	tasks.RunDue(ctx, f.ledger.View())
	is(command.MaxFormat-1, "25 hours after the first upgrade, 2 after the second")

	f.ledger.Pass(t, 22*time.Hour+time.Duration(lifecycle.Second)*time.Millisecond)
	authority.NewLeaderTasks(f.service).RunDue(ctx, f.ledger.View())
	is(command.MaxFormat, "a day after the last upgrade")
}

// TestRaiseFormat: an admin need not wait for the day, and cannot leave a node behind.
func TestRaiseFormat(t *testing.T) {
	f := buildWithFormat(t, command.MaxFormat-1)
	update := func(format uint64) {
		n := f.ledger.View().Node(f.node2)
		f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: format, Version: n.Version, Driver: n.Driver})
	}
	update(command.MaxFormat - 1)
	var refusal *authority.Refusal
	if _, err := f.service.RaiseFormat(ctx, as("admin")); !errors.As(err, &refusal) || !strings.Contains(refusal.Message, f.ledger.View().Node(f.node2).Name) {
		t.Fatalf("with a node of an older version: %v", err)
	}
	update(command.MaxFormat)
	_, err := f.service.RaiseFormat(ctx, as("op"))
	code(t, err, "denied")
	if _, err := f.service.RaiseFormat(ctx, as("admin")); err != nil || f.ledger.View().Cluster().Format != command.MaxFormat {
		t.Fatalf("the format is %d: %v", f.ledger.View().Cluster().Format, err)
	}
	if _, err := f.service.RaiseFormat(ctx, as("admin")); !errors.As(err, &refusal) {
		t.Fatalf("a second time: %v", err)
	}
}

func TestNextFormatRaise(t *testing.T) {
	f := buildWithFormat(t, command.MaxFormat-1)
	next := func() authority.FormatRaise {
		t.Helper()
		raise, err := f.service.NextFormatRaise(f.ledger.View())
		if err != nil {
			t.Fatal(err)
		}
		return raise
	}
	n := f.ledger.View().Node(f.node2)
	report := func(format uint64) {
		f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: format, Version: n.Version, Driver: n.Driver})
	}
	first := next().At
	report(command.MaxFormat - 1)
	if got := next(); got.At != 0 || len(got.WaitsFor) != 1 || got.WaitsFor[0] != n.Name {
		t.Errorf("while a node holds the format: %+v", got)
	}
	f.ledger.Pass(t, time.Hour)
	report(command.MaxFormat)
	if got, want := next(), f.ledger.View().Clock().Add(lifecycle.Day); got.At != want || got.At <= first {
		t.Errorf("after the hold: got %+v, want %s", got, want)
	}
	f.ledger.Must(t, &command.RaiseFormat{Format: command.MaxFormat})
	if got := next(); got.At != 0 || got.Warning != "" {
		t.Errorf("after the raise: %+v", got)
	}
}

func TestRaiseFromLastReleaseWarnsAboutOlderCLIs(t *testing.T) {
	f := buildWithFormat(t, command.MaxFormat-1)
	raise, err := f.service.NextFormatRaise(f.ledger.View())
	if err != nil || !strings.Contains(raise.Warning, "an older CLI cannot read snapshots or backups") {
		t.Errorf("before the raise: got %+v, %v; want a warning about older CLIs", raise, err)
	}
}

func TestFormatWaitsADayAfterRemovalOfHoldingNode(t *testing.T) {
	f := buildWithFormat(t, command.MaxFormat-1)
	n := f.ledger.View().Node(f.node2)
	f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: command.MaxFormat - 1, Version: n.Version, Driver: n.Driver})
	f.ledger.Pass(t, 48*time.Hour)
	f.ledger.Must(t, &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Quarantined, Reason: "test"})
	f.ledger.Must(t, &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Removed, Reason: "test"})
	for _, want := range []uint64{command.MaxFormat - 1, command.MaxFormat} {
		authority.NewLeaderTasks(f.service).RunDue(ctx, f.ledger.View())
		if got := f.ledger.View().Cluster().Format; got != want {
			t.Fatalf("the format is %d, want %d", got, want)
		}
		f.ledger.Pass(t, 25*time.Hour)
	}
}
