package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// spareBytes is the free space that a snapshot leaves for log, state and journal.
const spareBytes = 32 << 20

// checkSpace refuses a snapshot that would fill the disk.
func (n *Node) checkSpace() error {
	sizes, err := n.fsm.Sizes()
	if err != nil {
		return fmt.Errorf("measure the state: %w", err)
	}
	return n.Dir.CheckSpace(uint64(max(sizes.FileBytes-sizes.FreeBytes, 0)) + spareBytes)
}

// Snapshot makes a snapshot without signatures now.
func (n *Node) Snapshot() error {
	if err := n.checkSpace(); err != nil {
		return fmt.Errorf("cut a snapshot: %w", err)
	}
	if err := n.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("cut a snapshot: %w", err)
	}
	return nil
}

// WriteSnapshot makes a snapshot and writes it to w. Its reader verifies it.
func (n *Node) WriteSnapshot(_ context.Context, w io.Writer) error {
	// Raft may be unable to take a snapshot, and its snapshot must not displace a signed one.
	if n.fsm.Replaying() || n.Leadership().Leader == "" || n.signsSnapshots() {
		return n.writeState(w)
	}
	if err := n.checkSpace(); err != nil {
		return fmt.Errorf("cut a snapshot: %w", err)
	}
	f := n.raft.Snapshot()
	if err := f.Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("cut a snapshot: %w", err)
	}
	list, err := n.fsm.Snapshots().List()
	if err != nil || len(list) == 0 {
		return errors.Join(errors.New("write a snapshot: there is none"), err)
	}
	_, r, err := n.fsm.Snapshots().Open(list[0].ID)
	if err != nil {
		return fmt.Errorf("open the snapshot: %w", err)
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil {
		return fmt.Errorf("write the snapshot: %w", err)
	}
	return nil
}

// writeState writes the current state as a snapshot, without involving Raft.
func (n *Node) writeState(w io.Writer) error {
	pinned, err := n.fsm.Pin()
	if err != nil {
		return err
	}
	defer pinned.Release()
	_, err = pinned.Write(w)
	return err
}

// Pin holds the newest state for a backup, until its Release.
func (n *Node) Pin() (*fsm.Pinned, error) { return n.fsm.Pin() }

// LastSnapshotAt returns the time of the newest snapshot, zero if there is none.
func (n *Node) LastSnapshotAt() time.Time {
	at := n.snapshotAt.Load()
	if at == 0 {
		return time.Time{}
	}
	return time.UnixMilli(at)
}

// snapshotInterval bounds how much of the log a node replays after a power failure.
const snapshotInterval = 6 * time.Hour

// minTrailingLogs lets a follower that is briefly behind catch up without a snapshot.
const minTrailingLogs = 256

// limitTrailingLogs makes the next snapshot keep only the entries since the previous one. A fixed
// number could be weeks of large entries, which every start reads and every new node replays.
func (n *Node) limitTrailingLogs() error {
	list, err := n.fsm.Snapshots().List()
	if err != nil || len(list) == 0 {
		return err
	}
	n.reloading.Lock()
	defer n.reloading.Unlock()
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = trailingLogsAfter(list[0].Index, n.fsm.Position().Index)
	return n.raft.ReloadConfig(config)
}

// trailingLogsAfter returns how many entries to keep behind a snapshot at index. previous is the index
// of the snapshot before it, or 0.
func trailingLogsAfter(previous, index uint64) uint64 {
	if previous == 0 {
		return trailingLogs
	}
	return min(max(index, previous)-previous+minTrailingLogs, trailingLogs)
}

// signsSnapshots reports whether every stored snapshot must be signed.
func (n *Node) signsSnapshots() bool {
	c := n.View().Cluster()
	return c != nil && c.Settings.RequiresSignatures()
}

// keepSnapshots takes a snapshot every snapshotInterval, and sooner if the log grows quickly or a
// node needs a signed one. Under signed_changes=required, the leader decides for all nodes.
func (n *Node) keepSnapshots(ctx context.Context) {
	started := n.Wall().Round(0)
	backoffs := map[lifecycle.NodeID]snapshotBackoff{}
	var retryAt time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.snapshotRejected:
			if n.snapshotRequested(backoffs) {
				n.createSignedSnapshot(ctx)
			}
			continue
		case <-time.After(clock.UntilTick(10 * time.Second)):
		}
		last := cmp.Or(n.LastSnapshotAt(), started)
		switch {
		case n.fsm.Replaying() || n.Wall().Sub(last).Abs() < snapshotInterval && !n.fsm.SnapshotDue():
		case !n.signsSnapshots():
			if err := errors.Join(n.limitTrailingLogs(), n.Snapshot()); err != nil {
				n.Logger.Warn("cut a snapshot", "node", n.ID.Short(), "err", err)
				continue
			}
			n.snapshotAt.Store(n.Wall().UnixMilli())
		case n.Leadership().Ready && n.Elapsed() >= retryAt:
			n.createSignedSnapshot(ctx)
			retryAt = n.Elapsed() + signatureTimeout
		}
	}
}
