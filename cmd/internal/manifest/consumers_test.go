package manifest

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// sharedConsumerState returns what a team's lead reads of a consumer that also has another team's key.
func sharedConsumerState(t *testing.T) *State {
	s := stateOf(t, cluster, "tenant")
	s.keyNames["a-key"] = true
	s.consumers["a-app"] = wire.ConsumerView{Name: "a-app", Owner: "o", Class: lifecycle.Required, Expect: 1, Lifetime: lifecycle.DefaultConfirmation,
		Keys: []wire.ConsumerKey{{Key: "a-key"}}, HiddenKeys: 1}
	return s
}

func TestExportOmitsConsumerWithHiddenKeys(t *testing.T) {
	var d Document
	d.AddConsumers(sharedConsumerState(t))
	if slices.Contains(d.Tables(), "consumers.a-app") {
		t.Error("the export has the consumer, so applying it would remove the hidden key")
	}
}

func TestPlanOfConsumerWithHiddenKeys(t *testing.T) {
	for fields, matches := range map[string]bool{
		`owner = "o"`:                         true,
		`keys = ["a-key", "web"]`:             true,
		`keys = ["web", "a-key"]`:             true,
		`keys = ["a-key"]`:                    false,
		`keys = ["web"]`:                      false,
		`keys = ["a-key", "web", "corp"]`:     false,
		`keys = ["a-key", "web"], expect = 2`: false,
	} {
		plan, err := NewPlan(mustParse(t, "consumers.a-app = { "+fields+" }"), sharedConsumerState(t), Options{})
		if matches && (err != nil || len(plan.Changes) > 0) {
			t.Errorf("%s: got %+v, %v, want no changes", fields, plan, err)
		}
		if !matches && (err == nil || !strings.Contains(err.Error(), "keys that your roles do not cover")) {
			t.Errorf("%s: got %v, want an error about the hidden keys", fields, err)
		}
	}
}
