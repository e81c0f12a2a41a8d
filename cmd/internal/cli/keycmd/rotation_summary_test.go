package keycmd

import (
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestPublishedSummary(t *testing.T) {
	published := func(version uint64) wire.Step {
		return wire.Step{Phase: "deactivated", Version: version, WaitsFor: []wire.Blocker{{Kind: "consumer", Name: "fleet"}}}
	}
	erasing := wire.Step{Phase: "erasing", Version: 1}
	const why = ", because the policy has no verify_window"
	for want, steps := range map[string][]wire.Step{
		"": {erasing},
		"version 2 is deactivated and stays published" + why:           {published(2)},
		"2 versions (2 to 4) are deactivated and stay published" + why: {erasing, published(2), published(4)},
	} {
		if got := publishedSummary(steps); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
