package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/internal/commitfile"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/osfile"
)

// commitSyncEvery limits how long the commit index of an ordinary entry stays in memory.
const commitSyncEvery = time.Second

// replayCommitted applies the entries that this node knew to be committed when it stopped. If the
// log has lost some of them, it returns that as a reason for probation.
func (n *Node) replayCommitted(logs *LogStore, machine *fsm.FSM) (why string, err error) {
	var committed commitfile.Entry
	if n.commits, committed, err = commitfile.Open(n.Dir.CommitIndex()); err != nil || committed.Index <= machine.Position().Index {
		return "", err
	}
	switch found, err := hasEntry(logs, committed); {
	case err != nil:
		return "", err
	case found:
		n.Logger.Info("replaying committed entries", "from", machine.Position().Index+1, "to", committed.Index)
		return "", machine.Replay(logs, committed.Index)
	case n.WithoutGuard:
		return "", nil
	}
	why = fmt.Sprintf("its Raft log lacks entry %d, which the node had applied", committed.Index)
	n.recordRollback(why)
	return why, nil
}

// checkCommitted returns an error if the log has lost entries that the node had applied.
func (s *Survivor) checkCommitted() error {
	_, committed, err := commitfile.Open(s.Dir.CommitIndex()) // holds no file until Sync
	if err != nil || committed.Index <= s.machine.Position().Index {
		return err
	}
	if found, err := hasEntry(s.logs, committed); err != nil || found {
		return err
	}
	return errOlderDisk(fmt.Sprintf("the Raft log lacks entry %d, which this node had applied", committed.Index))
}

func hasEntry(logs *LogStore, e commitfile.Entry) (bool, error) {
	var l raft.Log
	err := logs.GetLog(e.Index, &l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return false, nil
	}
	return err == nil && commitEntry(&l) == e, err
}

// commitEntry identifies an entry whose digest LogStore has set or verified.
func commitEntry(l *raft.Log) commitfile.Entry {
	return commitfile.Entry{Index: l.Index, Digest: [32]byte(l.Extensions[1:])}
}

// durableFSM keeps the commit index and the rollback guard up to date with the state machine.
type durableFSM struct {
	*watchedFSM
	node *Node
}

// ApplyBatch syncs the commit index of a withdrawal or CRL allocation before it returns, and so
// before a leader acknowledges the entry.
func (d durableFSM) ApplyBatch(logs []*raft.Log) []any {
	before := d.View()
	outcomes := d.watchedFSM.ApplyBatch(logs)
	after, last := d.View(), logs[len(logs)-1]
	if last.Index != after.Position().Index { // Raft is repeating old entries, or the FSM has stopped
		return outcomes
	}
	d.node.commits.Set(commitEntry(last))
	first := before.Position().Index == 0 // the guard still describes the directory before a rebuild
	if first || after.LastWithdrawal() > before.Position().Index || slices.ContainsFunc(logs, allocatesCRL) {
		d.node.guardWriter.wake()
		d.node.syncCommitIndex()
	}
	return outcomes
}

func allocatesCRL(l *raft.Log) bool { return command.PeekKind(l.Data) == command.KindAllocateCRL }

// Apply implements raft.FSM.
func (d durableFSM) Apply(l *raft.Log) any { return d.ApplyBatch([]*raft.Log{l})[0] }

// Restore deletes the entries that the snapshot replaces, while Raft's main loop waits for it. It also
// updates the rollback guard, because a snapshot may contain withdrawals.
func (d durableFSM) Restore(r io.ReadCloser) error {
	defer d.node.guardWriter.wake()
	base := r.(raft.ReadCloserWrapper).WrappedReadCloser().(snapshotReader).last
	if err := d.watchedFSM.Restore(r); err != nil {
		return err
	}
	fault.Reached(fault.SnapshotRestored)
	d.node.base.Store(&base)
	err := d.node.logs.discardReplaced(base, d.Position().Index)
	if err != nil { // the state is ahead of Raft now; a start repeats the deletion
		d.node.Fatal(fmt.Errorf("%w: %w", err, errDisk))
	}
	return err
}

func (n *Node) keepCommitIndex(ctx context.Context) {
	for range clock.Every(ctx, commitSyncEvery) {
		n.syncCommitIndex()
	}
}

// syncCommitIndex stops the node if the disk fails or hangs. A full disk must not stop revocations.
func (n *Node) syncCommitIndex() {
	defer n.watchdog.End(n.watchdog.beginLong("SyncCommitIndex"))
	if err := n.logs.write("the commit index", n.commits.Sync); osfile.IsNoSpace(err) {
		n.Logger.Warn("the commit index was not stored", "err", err)
	}
}
