package health_test

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRejectedEntriesAreReportedUntilRemoval(t *testing.T) {
	l, nodes := ledgertest.NewSigned(t, "n1", "n2", "n3")
	expect := func(when string, after lifecycle.Milliseconds, want int) {
		t.Helper()
		if got := health.RejectedEntries(l.View(), l.Clock().At().Add(after)); len(got) != want {
			t.Errorf("%s: got %+v, want %d problems", when, got, want)
		}
	}
	expect("before the attempt", 0, 0)
	l.Do(t, &command.SetNodeRoles{ID: nodes[1]})
	expect("after the attempt", 0, 1)
	expect("after eight days", 8*lifecycle.Day, 0)

	l.Clock().Advance(time.Minute)
	l.Must(t, &command.SetNodeStatus{ID: nodes[2], Status: lifecycle.Quarantined})
	if o := l.Signed(t, &command.SetNodeStatus{ID: nodes[2], Status: lifecycle.Removed, Lost: true, Compromised: true}); !o.OK() {
		t.Fatal(o.Err())
	}
	expect("after the removal", 0, 0)
}
