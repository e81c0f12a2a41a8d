package authority_test

import (
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestOlderClientIsToldToUpgradeForUnknownPolicyField(t *testing.T) {
	f := build(t)
	f.create("ci")
	read := command.SetPolicy{Key: "ci", Policy: f.ledger.View().Key("ci").Policy}
	stored := read
	stored.Policy.EraseSuperseded = true
	f.ledger.Must(t, &stored)

	for format, hint := range map[uint64]string{command.Format7: "upgrade the CLI or SDK", command.Format8: "run the command again"} {
		req := as("admin")
		req.ClientFormat = format
		req.Read = compose.ReadDigest(&read)
		_, err := f.service.SetPolicy(ctx, req, "ci", 0, read)
		refusal, ok := errors.AsType[*authority.Refusal](err)
		if !ok || refusal.Code != state.PreconditionFailed || refusal.Hint != hint {
			t.Errorf("a client of format %d gets %#v, want the hint %q", format, err, hint)
		}
	}
}
