package cluster

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/state"
)

// A voter offers an old snapshot as if it covered the whole log. If it were stored, it would
// become the state after a power failure.
func TestRollbackSnapshotIsNotStored(t *testing.T) { simulate(t, testRollbackSnapshotIsNotStored) }

func testRollbackSnapshotIsNotStored(t *testing.T) {
	l := newCluster(t, 3)
	sender := l.leader()
	receiver := l.others(sender)[0]
	from, to := sender.node.Load(), receiver.node.Load()
	var old bytes.Buffer
	if err := from.WriteSnapshot(t.Context(), &old); err != nil {
		t.Fatal(err)
	}
	token, index := l.write()
	l.awaitRow(token, receiver)

	request := &raft.InstallSnapshotRequest{RPCHeader: sender.rpcHeader(), SnapshotVersion: raft.SnapshotVersionMax, Term: farTerm,
		LastLogIndex: index + 100, LastLogTerm: farTerm, Size: int64(old.Len()),
		Configuration: raft.EncodeConfiguration(from.raft.GetConfiguration().Configuration()), ConfigurationIndex: index}
	err := from.transport.InstallSnapshot(to.serverID, "", request, new(raft.InstallSnapshotResponse), &old)
	if err == nil || !strings.Contains(err.Error(), state.ErrDiscontinuous.Error()) {
		t.Fatalf("got %v, want %v", err, state.ErrDiscontinuous)
	}
	if stored, err := to.fsm.Snapshots().List(); err != nil || len(stored) != 0 {
		t.Errorf("stored snapshots: %v, %v", stored, err)
	}
	token, _ = l.write()
	l.awaitRow(token, receiver)
}
