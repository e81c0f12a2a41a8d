package probe

import (
	"reflect"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestCombine(t *testing.T) {
	a, b := []wire.SampleID{{KID: "a"}}, []wire.SampleID{{KID: "b"}}
	old, both := []string{"old"}, []string{"old", "new"}
	good := wire.ProbeReport{Rejected: append(a, b...), Controls: both, Details: &wire.ProbeDetails{WithdrawnRejected: []string{"w"}}}
	for name, c := range map[string]struct{ other, want wire.ProbeReport }{
		"alike":   {good, good},
		"pending": {wire.ProbeReport{}, wire.ProbeReport{Details: new(wire.ProbeDetails)}},
		"down": {wire.ProbeReport{Inconclusive: "timeout", Accepted: a},
			wire.ProbeReport{Inconclusive: "other: timeout", Accepted: a, Details: new(wire.ProbeDetails)}},
		"stale": {wire.ProbeReport{Accepted: a, Rejected: b, Controls: old, Details: &wire.ProbeDetails{RefusedKeys: both[1:], WithdrawnAccepted: []string{"w"}}},
			wire.ProbeReport{Accepted: a, Rejected: b, Controls: old, Details: &wire.ProbeDetails{RefusedKeys: both[1:], WithdrawnAccepted: []string{"w"}}}},
		"refuses a name": {wire.ProbeReport{Rejected: b, Controls: both, Details: &wire.ProbeDetails{Refused: a}},
			wire.ProbeReport{Rejected: b, Controls: both, Details: &wire.ProbeDetails{Refused: a}}},
	} {
		first, other := wire.EndpointReport{Target: "good", Result: good}, wire.EndpointReport{Target: "other", Result: c.other}
		for _, endpoints := range [][]wire.EndpointReport{{first, other}, {other, first}} {
			got := Combine(endpoints)
			if len(got.Details.Refused) == 0 {
				got.Details.Refused = nil
			}
			if !reflect.DeepEqual(*got, c.want) {
				t.Errorf("%s: got %+v with %+v", name, got, got.Details)
			}
		}
	}
}
