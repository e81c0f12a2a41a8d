package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestEmptyKeySetIsFenced(t *testing.T) {
	for _, format := range []uint64{command.Format4, command.Format5} {
		f := newFixtureWithFormat(t, format)
		f.ok(github(idpKey("k1")))
		if !f.opensFence(keys(lifecycle.EmptyIDPKeys()...)) {
			t.Errorf("format %d: withdrawing all keys opened no fence", format)
		}
		// Older nodes count the placeholder as a lost key.
		if got, want := f.opensFence(keys(idpKey("k2"))), format == command.Format4; got != want {
			t.Errorf("format %d: the next key opened a fence: %t, want %t", format, got, want)
		}
	}
}
