package daemon

import (
	"context"

	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
)

func (d *Daemon) hint(id lifecycle.NodeID) string {
	if g := d.gossip.Load(); g != nil {
		return g.Hint(id)
	}
	return ""
}

// startGossip starts gossip, which is optional: without it, nodes are found by their
// addresses in the log. joinGossip tries again later, because a name may not resolve yet when
// the machine starts.
func (d *Daemon) startGossip() (err error) {
	d.gossipStart.Lock()
	defer d.gossipStart.Unlock()
	if d.gossip.Load() != nil { // awaitMigration has started it
		return nil
	}
	g, err := cluster.StartGossip(cluster.GossipConfig{ID: d.node.NodeID(), Cluster: d.files.member.ClusterID, Bind: d.config.Listen.Gossip,
		Advertise: d.config.Advertise.Gossip, Node: d.config.Advertise.Node, Keys: d.ring.Keys(), Logger: d.log})
	if err != nil {
		return err
	}
	d.gossip.Store(g)
	return nil
}

// useGossipKeys passes the keys to gossip if it runs.
func (d *Daemon) useGossipKeys(keys [][]byte) error {
	if g := d.gossip.Load(); g != nil {
		return g.Use(keys)
	}
	return nil
}

// secretsOf returns how to fetch from another node the secrets that members share.
func (d *Daemon) secretsOf(verb string) func(context.Context, lifecycle.NodeID) ([][]byte, error) {
	return func(ctx context.Context, from lifecycle.NodeID) ([][]byte, error) {
		return peer.Call[empty, [][]byte](ctx, d.client, from, verb, empty{})
	}
}

// stopGossip may be called more than once.
func (d *Daemon) stopGossip() error {
	if g := d.gossip.Swap(nil); g != nil {
		return g.Close()
	}
	return nil
}
