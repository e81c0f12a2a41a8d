package backup

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
)

func (n *node) beginEpoch(epoch uint64, held bool) {
	n.t.Helper()
	n.ledger.Must(n.t, &command.BeginEpoch{Epoch: epoch, Incarnation: "0011223344556677", Held: held})
}

func TestBackupIsDueAfterRecovery(t *testing.T) {
	n := newNode(t)
	checkThenBackUp := func(when string, want bool) {
		t.Helper()
		if got := n.due(n.Clock()); got != want {
			t.Errorf("%s: due = %t, want %t", when, got, want)
		}
		n.now()
	}
	n.now()
	n.beginEpoch(2, true)
	checkThenBackUp("before the confirmation", false)
	n.ledger.Must(t, &command.ConfirmRecovery{Epoch: 2})
	checkThenBackUp("after the confirmation", true)
	n.Service = New(n.Config)
	checkThenBackUp("after a backup and a restart", false)
	n.beginEpoch(3, false)
	checkThenBackUp("after a recovery that needs no confirmation", true)
}
