package lostentries

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestReapplyDropsJoinTokens(t *testing.T) {
	for _, status := range []lifecycle.NodeStatus{lifecycle.Member, lifecycle.Quarantined} {
		f := newFork(t, 1)
		f.cluster.Must(t, &command.AddJoinToken{ID: "join-0001", MACKey: make([]byte, 32), ExpiresAt: f.cluster.Clock().At().Add(lifecycle.Hour)})
		if f.reapply(t, status); f.cluster.View().JoinToken("join-0001") != nil {
			t.Errorf("%s: the join token still works", status)
		}
	}
}
