//go:build linux

package daemon

import (
	"context"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestOnlyPossibleMembersBlockRecovery(t *testing.T) {
	testenv.NeedServers(t)
	t.Parallel()
	log := slog.New(slog.DiscardHandler)
	c := newBootstrapCluster(t)
	var stop [3]func()
	for i, n := range c.nodes {
		stop[i] = runInBackground(t, n)
	}
	clusterID := c.awaitFormed(t).ClusterID
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]

	// The key is unknown, as that of a node that was replaced after the backup.
	replaced := []*lifecycle.Node{{Name: "n2", ID: "unknown", Addrs: lifecycle.Addrs{Node: n2.Advertise.Node}}}
	if got := runningMembers(t.Context(), clusterID, replaced); len(got) != 1 {
		t.Errorf("a member with a new key: got %q, want n2", got)
	}
	if got := runningMembers(t.Context(), newClusterID(), replaced); len(got) != 0 {
		t.Errorf("a node of a different cluster: got %q, want none", got)
	}

	stop[0]()
	stop[2]()
	noError(t, os.RemoveAll(n3.DataDir))
	runInBackground(t, n3)
	awaitNotReady(t, n3, "not a member yet")
	gone := RecoverOptions{Gone: []string{"n2", "n3"}}
	if _, err := Recover(t.Context(), n1, gone, log); err == nil || !strings.Contains(err.Error(), "recover: n2 at "+n2.Advertise.Node+" answers") {
		t.Errorf("n2 runs and n3 waits: got %v, want an error about n2 only", err)
	}
	stop[1]()
	if _, err := Recover(t.Context(), n1, gone, log); err != nil {
		t.Errorf("only the waiting n3 runs: %v", err)
	}

	for id, want := range map[string]string{clusterID: "belongs to a cluster already", newClusterID(): "different cluster (ID " + clusterID} {
		if _, err := Restore(t.Context(), n1, RestoreOptions{Cluster: id}, log); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("restore over a member: got %v, want %q", err, want)
		}
	}
}

func TestFrozenServerBlocksRecovery(t *testing.T) {
	t.Parallel()
	frozen := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer func() { noError(t, frozen.Close()) }()
	nodes := []*lifecycle.Node{{Name: "n2", Addrs: lifecycle.Addrs{Node: frozen.Addr().String()}}}
	if got := runningMembers(t.Context(), newClusterID(), nodes); len(got) != 1 {
		t.Errorf("got %q, want n2", got)
	}
}

func TestSilentMembersMayBeRunning(t *testing.T) {
	t.Parallel()
	results := map[string]error{"n2": syscall.ECONNREFUSED, "n3": os.ErrDeadlineExceeded, "n4": syscall.EHOSTUNREACH}
	var nodes []*lifecycle.Node
	for name := range results {
		nodes = append(nodes, &lifecycle.Node{Name: name, Addrs: lifecycle.Addrs{Node: name}})
	}
	running, silent := probeMembers(t.Context(), newClusterID(), nodes, func(_ context.Context, addr string) error { return results[addr] })
	if len(running) != 0 || !slices.Equal(silent, []string{"n3", "n4"}) {
		t.Errorf("got running %q and silent %q, want only n3 and n4 silent", running, silent)
	}
}

func TestRefusalCountsRunningVoters(t *testing.T) {
	var voters []*lifecycle.Node
	for _, name := range []string{"n1", "n2", "n3", "n4", "n5"} {
		voters = append(voters, &lifecycle.Node{ID: lifecycle.NodeID(name), Name: name, Addrs: lifecycle.Addrs{Node: "host"}})
	}
	for _, tt := range []struct {
		self    lifecycle.NodeID
		running []string
		want    string
	}{
		{"n1", []string{"n2 at host"}, "n2 at host answers, but with this node only 2 of 5 voters would run, and 3 are needed"},
		{"n1", []string{"n2 at host", "replica at host"}, "n2 at host answers, and replica at host does too, but with this node only 2 of 5"},
		{"replica", []string{"n1 at host", "n2 at host"}, "only 2 of 5"},
		{"n1", []string{"n2 at host", "n3 at host"}, "does too. Start this node: with a majority there is nothing to recover"},
	} {
		if err := runningMembersError(voters, tt.self, tt.running); !strings.Contains(err.Error(), tt.want) {
			t.Errorf("on %s with %q: got %q, want %q", tt.self, tt.running, err, tt.want)
		}
	}
}
