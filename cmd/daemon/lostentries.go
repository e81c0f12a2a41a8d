package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/authority/lostentries"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
)

const (
	verbLostEntries   = "lost-entries"
	verbMarkReapplied = "mark-reapplied"
)

func serveLostEntries(s *peer.Server, n *cluster.Node) {
	peer.Handle(s, verbLostEntries, func(_ context.Context, _ peer.From, req lostentries.Request) (lostentries.Response, error) {
		if n.Conflict() == nil {
			return lostentries.Response{}, nil
		}
		return lostentries.Serve(n.View(), req)
	})
	peer.Handle(s, verbMarkReapplied, func(_ context.Context, from peer.From, _ empty) (empty, error) {
		return empty{}, n.HandleMarkReapplied(from.Node)
	})
}

// Source implements authority.LostEntries.
func (c caller) Source(id lifecycle.NodeID) lostentries.Source {
	return func(ctx context.Context, req lostentries.Request) (lostentries.Response, error) {
		return peer.Call[lostentries.Request, lostentries.Response](ctx, c.client, id, verbLostEntries, req)
	}
}

// MarkReapplied implements authority.LostEntries.
func (c caller) MarkReapplied(ctx context.Context, id lifecycle.NodeID) error {
	_, err := peer.Call[empty, empty](ctx, c.client, id, verbMarkReapplied, empty{})
	return err
}

// DiscardLostEntries lets Rebuild proceed although the node has entries that the cluster lacks.
func (c *Config) DiscardLostEntries() { c.discardLost = true }

// releaseLostEntries prepares Rebuild, unless the node may have the only copy of a revocation.
func (c *Config) releaseLostEntries(files *nodeFiles) error {
	conflict, err := cluster.ReadConflict(files.dir)
	if err != nil || conflict == nil {
		return err
	}
	if !conflict.Reapplied && !c.discardLost {
		return fmt.Errorf("rebuild: %s has entries that the cluster has lost, which may include revocations. "+
			"Start the node and run: chancery node reapply %[1]s. To rebuild anyway, add --discard-lost-entries", c.NodeName)
	}
	// The backup position refers to the lost history, and would skip withdrawals of the cluster's.
	return os.RemoveAll(filepath.Join(files.dir.Root(), backupsFile))
}
