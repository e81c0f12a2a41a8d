package backup

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A record that the state's format cannot hold must neither fail the recovery nor go unnoticed.
func TestPlanReportsKitReplacedAfterUpgrade(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.GenesisIn(t, l, command.Format9)
	e := new(Evidence)
	replaced := lifecycle.Withdrawal{Kind: lifecycle.OfflineKeysRemoved, Name: lifecycle.OfflineKeysOfKit, Epoch: 1, Index: 99, OfflineKeys: []string{"age1old"}}
	if err := e.AddRecords(l.View(), []lifecycle.Withdrawal{replaced}, "file", l.NodeID()); err != nil {
		t.Fatal(err)
	}
	if plan := planOn(t, e, l.View()); len(plan.Manual) != 1 || !strings.Contains(plan.Manual[0].Next, "cluster set-kit") {
		t.Errorf("manual steps: %+v", plan.Manual)
	}
}
