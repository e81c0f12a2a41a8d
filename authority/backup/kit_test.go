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

func TestRevokesAdmin(t *testing.T) {
	approver, admin := []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}, []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
	e := &Evidence{Proven: []Withdrawal{
		{Record: &lifecycle.Withdrawal{Kind: lifecycle.PrincipalRevoked, Name: "alice"}},
		{Record: &lifecycle.Withdrawal{Kind: lifecycle.PrincipalNarrowed, Name: "bob"}},
	}}
	for name, c := range map[string]struct {
		signer lifecycle.Principal
		want   bool
	}{
		"revoked":         {lifecycle.Principal{Name: "alice", Grants: admin, RevokedAt: 1}, true},
		"needed approver": {lifecycle.Principal{Name: "alice", Grants: approver}, true},
		"last admin":      {lifecycle.Principal{Name: "alice", Grants: admin}, false},
		"only demoted":    {lifecycle.Principal{Name: "bob", Grants: approver}, false},
	} {
		if got := e.RevokesAdmin(&c.signer); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
