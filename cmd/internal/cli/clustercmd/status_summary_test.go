package clustercmd

import (
	"slices"
	"strings"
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
		if got := regionSentence(&wire.Status{Leader: "n1", Quorum: wire.Quorum{Voters: 3, Reachable: tt.reachable}, Regions: tt.regions}); got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt.regions, got, tt.want)
		}
	}
}

func TestHeadlineClaimsSurvivalOnlyWhileClusterWorks(t *testing.T) {
	for want, edit := range map[string]func(st *wire.Status){
		"healthy. It can lose 1 of its 3 nodes. It survives the loss of any one region.": func(*wire.Status) {},
		"of its 3 voters. It survives the loss of any one region.":                       func(st *wire.Status) { st.Nodes[2].Roles = []string{"voter"} },
		". Node n1 has no leader.":                 func(st *wire.Status) { st.Leader = "" },
		"no node can sign with corp.":              func(st *wire.Status) { st.Redundancy = &wire.Redundancy{Why: "no node can sign with corp"} },
		"1 problem. It can lose 1 of its 3 nodes.": func(st *wire.Status) { st.Problems = []wire.Problem{{Severity: wire.Critical}} },
	} {
		st := &wire.Status{Leader: "n1", AnsweredBy: "n1", Quorum: wire.Quorum{Voters: 3, Reachable: 3, CanLose: 1}}
		for _, region := range []string{"ap", "eu", "us"} {
			st.Regions = append(st.Regions, wire.RegionStatus{Region: region, QuorumAfterLoss: wire.QuorumKept})
			st.Nodes = append(st.Nodes, wire.NodeStatus{Roles: []string{"voter", "signer"}})
		}
		edit(st)
		if got := statusSummary(st).Sentence; !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}

func TestRoleAndSigningCells(t *testing.T) {
	both, links := []string{"voter", "signer"}, []wire.Link{{Peer: "n2"}}
	noLease := wire.Lease{Why: "a reason"}
	for _, tt := range []struct {
		node wire.NodeStatus
		want []string
	}{
		{wire.NodeStatus{State: "nonvoter", Lease: noLease}, []string{"read replica", "-"}},
		{wire.NodeStatus{State: unreachableState}, []string{"unreachable (no vote)", "-"}},
		{wire.NodeStatus{State: "nonvoter", Roles: []string{"signer"}, Lease: wire.Lease{Usable: true}}, []string{"nonvoter (no vote)", "yes"}},
		{wire.NodeStatus{State: "follower", Roles: both, Links: links, CutOff: true, Lease: noLease}, []string{"cut off", "no: cut off"}},
		{wire.NodeStatus{State: "candidate", Roles: both, Links: links, Lease: noLease}, []string{"candidate", "no: no leader"}},
		{wire.NodeStatus{State: "follower", Roles: both, Links: links, Leader: "n2", Lease: noLease}, []string{"follower", "no: a reason"}},
	} {
		tt.node.Node = "n1"
		if got := []string{roleCell(&tt.node), signingCell(&tt.node)}; !slices.Equal(got, tt.want) {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestGroupedProblemsSayWhenHintsDiffer(t *testing.T) {
	compromised := wire.Problem{Subject: "web", Hint: "chancery key replace web --emergency"}
	for hint, want := range map[string]string{
		"chancery key replace db --emergency":       "Similar for db: chancery status -o wide",
		"chancery issuer move db --parent NEW_ROOT": "Also affects db, but the next steps differ: chancery status -o wide",
	} {
		got := problemMessage([]wire.Problem{compromised, {Subject: "db", Hint: hint}}).Details
		if !slices.Contains(got, want) {
			t.Errorf("with the hint %q, the details are %q, want %q", hint, got, want)
		}
	}
}
