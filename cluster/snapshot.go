package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm"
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

// Snapshot makes a snapshot now.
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
	if n.fsm.Replaying() || n.Leadership().Leader == "" { // Raft may be unable to take a snapshot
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
	since := max(n.fsm.Position().Index, list[0].Index) - list[0].Index
	n.reloading.Lock()
	defer n.reloading.Unlock()
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = min(since+minTrailingLogs, trailingLogs)
	return n.raft.ReloadConfig(config)
}

// keepSnapshots takes a snapshot every snapshotInterval, and sooner if the log grows quickly.
func (n *Node) keepSnapshots(ctx context.Context) {
	last := n.Wall().Round(0)
	for range clock.Every(ctx, 10*time.Second) {
		if n.fsm.Replaying() || n.Wall().Sub(last).Abs() < snapshotInterval && !n.fsm.SnapshotDue() {
			continue
		}
		if err := errors.Join(n.limitTrailingLogs(), n.Snapshot()); err != nil {
			n.Logger.Warn("cut a snapshot", "node", n.ID.Short(), "err", err)
			continue
		}
		last = n.Wall().Round(0)
		n.snapshotAt.Store(last.UnixMilli())
	}
}
