package backup

import (
	"math"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestLostEpochs(t *testing.T) {
	n := newNode(t)
	old := n.ledger.View()
	check := func(source string, e *Evidence, want uint64) {
		t.Helper()
		if got := e.LostEpochs(old); got != want {
			t.Errorf("%s: got %d lost epochs, want %d", source, got, want)
		}
	}
	check("no evidence", n.evidence(old), 0)
	n.beginEpoch(2, false)
	n.now()
	check("backup", n.evidence(old), 1)
	n.beginEpoch(3, false)
	e := new(Evidence)
	if err := e.AddState(old, n.ledger.View(), "data", ""); err != nil {
		t.Fatal(err)
	}
	check("data directory", e, 2)
	n.revokePrincipals("carol")
	if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil {
		t.Fatal(err)
	}
	check("withdrawal file", n.evidence(old), 2)

	for signer, want := range map[lifecycle.NodeID]uint64{"": maxUnprovenEpochs, n.ledger.NodeID(): maxProvenEpochs} {
		e := new(Evidence)
		if err := e.AddRecords(old, []lifecycle.Withdrawal{{Kind: lifecycle.TokenRevoked, Epoch: math.MaxUint64}}, "file", signer); err != nil {
			t.Fatal(err)
		}
		check("forged record", e, want)
	}
}
