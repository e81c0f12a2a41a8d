package issuing_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestProbesGetOnlyTheirOwnTestCertificates(t *testing.T) {
	control, spare := lifecycle.TestControl, lifecycle.TestSpare
	want := map[string]struct{ samples, controls []lifecycle.TestUse }{
		"stocked":   {controls: []lifecycle.TestUse{control}},
		"offered":   {controls: []lifecycle.TestUse{spare, control}},
		"completed": {samples: []lifecycle.TestUse{spare}, controls: []lifecycle.TestUse{control}},
		"ended":     {},
	}
	digests := map[string]bool{}
	issuing.FollowATest(t, func(stage string, v *state.View) {
		key := v.Key("corp")
		shared, err := new(sample.Selector).Select(t.Context(), func() *state.View { return v }, key, nil, v.Clock())
		if err != nil || len(shared.Samples)+len(shared.Controls) > 0 {
			t.Fatalf("%s: every consumer gets %+v, %v", stage, shared, err)
		}
		set, err := shared.WithTests(v, key, "app-0", nil, nil, v.Clock())
		if err != nil {
			t.Fatal(err)
		}
		uses := func(list []sample.Sample) (uses []lifecycle.TestUse) {
			for _, s := range list {
				row, err := v.Certificate(s.Serial)
				if err != nil || row.Requester != "app-0" || !s.Test {
					t.Fatalf("%s: app-0 gets %+v, %v", stage, row, err)
				}
				uses = append(uses, row.TestUse)
			}
			return uses
		}
		if samples, controls := uses(set.Samples), uses(set.Controls); !slices.Equal(samples, want[stage].samples) || !slices.Equal(controls, want[stage].controls) {
			t.Errorf("%s: samples %v and controls %v, want %v", stage, samples, controls, want[stage])
		}
		digests[set.Digest()] = true
	})
	if len(digests) != len(want) {
		t.Errorf("only %d stages make an agent probe again", len(digests))
	}
}
