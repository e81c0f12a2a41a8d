package keycmd

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestUnpublishedKeyPairIsNotTrusted(t *testing.T) {
	for condition, want := range map[lifecycle.Condition]string{lifecycle.Ready: "yes", lifecycle.Erased: "yes", lifecycle.InstanceBad: "no", lifecycle.Pending: "no"} {
		v := versionsView(wire.List[wire.Version]{Items: []wire.Version{{InTrustSet: true, Instances: []wire.Instance{{Condition: condition}}}}})
		if got := v.Rows[0][slices.Index(v.Header, "TRUSTED")]; got != want {
			t.Errorf("%s: TRUSTED = %s, want %s", condition, got, want)
		}
	}
}
