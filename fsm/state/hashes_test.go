package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestPolicyHashesRequireFormat5(t *testing.T) {
	for _, format := range []uint64{command.Format4, command.Format5} {
		f := newFixtureWithFormat(t, format)
		c := newKey(ci, f.nodes...)
		c.Purpose, c.Policy = lifecycle.ForArtifact, lifecycle.DefaultPolicy(lifecycle.ForArtifact, c.Alg)
		c.Policy.Hashes = []lifecycle.Hash{lifecycle.SHA384}
		if o := f.l.Do(t, c); o.OK() != (format == command.Format5) || !o.OK() && o.Code != state.FormatTooLow {
			t.Errorf("format %d: %+v", format, o)
		}
	}
}
