package api

import (
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestClusterReportsPendingJoin(t *testing.T) {
	n := start(t)
	pending := func() bool { return get[wire.Cluster](t, n.ask("admin", "GET", wire.PathCluster, nil)).JoinPending }
	if pending() {
		t.Error("a join is pending without a token")
	}
	get[wire.JoinToken](t, n.ask("admin", "POST", wire.PathJoinTokens, wire.CreateJoinToken{}))
	if !pending() {
		t.Error("no join is pending with a new token")
	}
}
