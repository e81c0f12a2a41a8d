package api

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRevocationIgnoresLostPosition(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: true, Base: n.ledger.View().Position().Index})
	lost := []string{wire.HeaderMinEpoch, "1", wire.HeaderMinIndex, "9999"}
	path, body := wire.Path(wire.PathRevoke, "ci"), `{"reason": "keyCompromise"}`

	_ = refused(t, n.ask("admin", "POST", wire.PathConfirmRecovery, wire.ConfirmRecovery{Comment: "checked"}, lost...), wire.EpochChanged)
	_ = refused(t, n.ask("admin", "POST", path, body, wire.HeaderMinEpoch, "3"), wire.EpochChanged) // this node missed a recovery
	get[wire.Operation](t, n.ask("admin", "POST", path, body, lost...))
	if n.ledger.View().Version("ci", 1).Revocation == nil {
		t.Error("the key was not revoked")
	}
}
