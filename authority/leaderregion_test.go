package authority_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestPreferredRegionLeads: a voter there gets leadership once it has been well for a while.
func TestPreferredRegionLeads(t *testing.T) {
	f := build(t)
	other := f.ledger.View().Node(f.node2)
	f.ledger.Must(t, &command.UpdateNode{ID: other.ID, Addrs: other.Addrs, MaxFormat: other.MaxFormat, Region: "eu-west"})
	tasks := authority.NewLeaderTasks(f.service)
	tend := func(why string, heard ledger.Heard, want bool) {
		t.Helper()
		f.members.calls, f.members.heard = nil, map[lifecycle.NodeID]ledger.Heard{other.ID: heard}
		tasks.RunDue(ctx, f.ledger.View())
		if got := slices.Contains(f.members.calls, "transfer "+string(other.ID)); got != want {
			t.Errorf("%s: handed over: %v", why, got)
		}
	}
	well := ledger.Heard{Verified: true, Steady: time.Hour}
	f.ledger.Must(t, &command.SetNodeRoles{ID: other.ID, Voter: true, Signer: true})
	tend("no region is preferred", well, false)
	s := lifecycle.DefaultSettings()
	s.LeaderRegions = []string{"us-east", "eu-west"}
	f.ledger.Must(t, &command.SetSettings{Settings: s})
	tend("the node has just come", ledger.Heard{Verified: true, Steady: time.Second}, false)
	tend("the node is behind", ledger.Heard{Verified: true, Steady: time.Hour, Behind: 100_000}, false)
	tend("its disk is slow", ledger.Heard{Verified: true, Steady: time.Hour, SlowDisk: true}, false)
	tend("all is calm", well, true)
	f.ledger.Must(t, &command.SetNodeRoles{ID: other.ID, Signer: true})
	tend("the node has no vote", well, false)
}
