package api

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSuspendedKeyWithANextVersionIsListedAsSuspended(t *testing.T) {
	n := start(t)
	n.create(createCI)
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRotate, "ci"), wire.Rotate{}))
	n.ledger.Must(t, &command.SuspendVersion{Key: "ci", Version: 1})
	keys := get[wire.List[wire.KeySummary]](t, n.ask("admin", "GET", wire.PathKeys+"?state=suspended", nil)).Items
	if len(keys) != 1 || keys[0].NewestVersion != 2 {
		t.Errorf("the suspended keys are %+v, want ci with two versions", keys)
	}
}
