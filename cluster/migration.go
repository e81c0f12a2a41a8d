package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A node that starts with data below command.MinServedFormat is migrating. It connects only to
// nodes that can migrate too, so they elect a leader once a majority of the voters is upgraded. That
// election settles the logs' tails under the old rules, and the leader then commits a Migrate entry.
// No node converts anything by itself, so an interruption is an ordinary crash for Raft.

// checkFormat returns an error if v is too old to serve, sign or propose from. That is also the case
// while a new node replays the early log of a cluster that has migrated long ago.
func (n *Node) checkFormat(v *state.View) error {
	if c := v.Cluster(); c != nil && c.Format < n.minFormat {
		return fmt.Errorf("%w: it has state format %d, and this release requires format %d. If that lasts, upgrade the other nodes and restart this one", ledger.ErrStale, c.Format, n.minFormat)
	}
	return nil
}

// storedFormat returns the format of a starting node's data, and false if it has none.
func storedFormat(v *state.View, logs raft.LogStore) (format uint64, found bool, err error) {
	if c := v.Cluster(); c != nil {
		return c.Format, true, nil
	}
	// Without a state file, a snapshot or a commit index, the log is all that there is.
	first, err := logs.FirstIndex()
	if err != nil {
		return 0, false, fmt.Errorf("read the start of the raft log: %w", err)
	}
	for i := first; ; i++ {
		var l raft.Log
		switch err := logs.GetLog(i, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
			return 0, false, nil
		case err != nil:
			return 0, false, fmt.Errorf("read entry %d of the raft log: %w", i, err)
		case l.Type != raft.LogCommand || command.PeekKind(l.Data) != command.KindInit:
			continue
		}
		cmd, err := command.Decode(l.Data)
		if err != nil {
			return 0, false, fmt.Errorf("decode entry %d of the raft log: %w", i, err)
		}
		return cmd.Body.(*command.Init).Format, true, nil
	}
}

// beginMigration decides whether the node is migrating. It runs before the node has any connection.
func (n *Node) beginMigration(v *state.View, logs raft.LogStore) error {
	format, found, err := storedFormat(v, logs)
	if err != nil {
		return err
	}
	n.migrated = make(chan struct{})
	if found && format < n.minFormat {
		n.RequireUpgradedPeers(true)
	} else {
		close(n.migrated)
	}
	return nil
}

// Migrated returns a channel that is closed unless the node is migrating.
func (n *Node) Migrated() <-chan struct{} { return n.migrated }

// Migrating reports whether the node has started with data in an old format, and still has it.
func (n *Node) Migrating() bool {
	select {
	case <-n.migrated:
		return false
	default:
		return true
	}
}

// migrate returns when the state has reached a format that can be served.
func (n *Node) migrate(ctx context.Context) {
	for n.Migrating() && ctx.Err() == nil {
		leads := n.Leadership().Ready // first, so that the view has every entry of earlier terms
		v := n.View()
		if c := v.Cluster(); c != nil && n.checkFormat(v) == nil {
			n.Logger.Info("migrated", "format", c.Format)
			n.RequireUpgradedPeers(false)
			close(n.migrated)
			return
		}
		if leads {
			n.proposeMigration(ctx, v)
		}
		select {
		case <-ctx.Done():
		case <-time.After(n.RefreshEvery / 4):
		}
	}
}

func (n *Node) proposeMigration(ctx context.Context, v *state.View) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.pace().round)
	defer cancel()
	head := command.Header{At: acceptedTime(v, n.Wall()), Actor: "system", Node: n.ID}
	o, err := n.Propose(ctx, &command.Command{Header: head, Body: &command.Migrate{Format: n.minFormat}})
	if err == nil && o.Code != state.AlreadyExists {
		err = o.Err()
	}
	if err != nil {
		n.Logger.Debug("propose the migration", "err", err)
	}
}

// acceptedTime returns now, or the latest time that v accepts if the cluster was stopped for long.
// The leader advances the cluster's clock further afterwards.
func acceptedTime(v *state.View, now time.Time) lifecycle.Instant {
	return min(lifecycle.Instant(now.UnixMilli()), v.Clock().Add(state.MaxClockStep))
}

// stopIfLeadingOldCluster stops a node that started empty, received its state from nodes of an old
// release, and now leads them. It can neither serve them nor migrate while it is connected to them.
func (n *Node) stopIfLeadingOldCluster() {
	if n.Migrating() || !n.Leadership().Ready {
		return
	}
	if err := n.checkFormat(n.View()); err != nil {
		n.Fatal(fmt.Errorf("this node cannot lead: %w", err))
	}
}

// WhyMigrating returns what a migrating node is waiting for, or "" if the node is not migrating.
func (n *Node) WhyMigrating(ctx context.Context) string {
	if !n.Migrating() {
		return ""
	}
	why := fmt.Sprintf("waiting for the migration to state format %d", n.minFormat)
	if c := n.View().Cluster(); c != nil {
		why = fmt.Sprintf("waiting for the migration from state format %d to %d", c.Format, n.minFormat)
	}
	voters := n.voters()
	missing := n.unreachable(ctx, voters)
	switch {
	case n.Conflict() != nil:
		return why + ": " + errConflict.Error()
	case n.Leadership().Leader != "":
		return why + ", which the leader has begun"
	case n.Probation() != "":
		why += ", without voting (" + n.Probation() + ")"
	}
	if 2*len(missing) < len(voters) {
		return why + ", which begins when the upgraded voters have elected a leader. If this lasts, upgrade the remaining nodes"
	}
	return why + ", which begins when a majority of the voters runs this release. Not upgraded or not reachable: " + strings.Join(missing, ", ") +
		". Upgrade and start them. To avoid downtime while they serve, or if they already have the new format, install the previous release on this node again"
}

// unreachable returns the sorted names of the other nodes among ids that do not respond.
func (n *Node) unreachable(ctx context.Context, ids []lifecycle.NodeID) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	errs := make([]error, len(ids))
	var requests sync.WaitGroup
	for i, id := range ids {
		if id != n.ID {
			requests.Go(func() { _, errs[i] = n.askReport(ctx, id) })
		}
	}
	requests.Wait()
	for i, id := range ids {
		if errs[i] == nil {
			continue
		}
		if row := n.View().Node(id); row != nil {
			names = append(names, row.Name)
		} else {
			address, _ := n.AddressOf(id)
			names = append(names, id.Short()+" at "+address)
		}
	}
	slices.Sort(names)
	return names
}
