package clustercmd

import (
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestRegionSentence(t *testing.T) {
	us := func(outcome, onlyCopies string) []wire.RegionStatus {
		return []wire.RegionStatus{{Region: "eu", QuorumAfterLoss: wire.QuorumKept}, {Region: "us", QuorumAfterLoss: outcome, OnlyCopies: onlyCopies}}
	}
	for _, tt := range []struct {
		regions   []wire.RegionStatus
		reachable int
		want      string
	}{
		{nil, 3, ""},
		{us(wire.QuorumLost, "")[1:], 3, ""},
		{us(wire.QuorumLost, ""), 1, ""},
		{us(wire.QuorumKept, ""), 3, "It survives the loss of any one region."},
		{us(wire.QuorumKept, "root"), 3, "Its quorum survives the loss of any one region, but some keys depend on us."},
		{us(wire.QuorumLost, ""), 3, "Its quorum depends on us."},
		{us(wire.QuorumUnknown, ""), 3, "Its quorum may depend on us."},
	} {
		if got := regionSentence(&wire.Status{Quorum: wire.Quorum{Voters: 3, Reachable: tt.reachable}, Regions: tt.regions}); got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt.regions, got, tt.want)
		}
	}
}
