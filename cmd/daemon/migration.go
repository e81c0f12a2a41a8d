package daemon

import (
	"context"
	"net/http"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/cluster"
)

// awaitMigration returns when the node's state has a format that this release serves. Until then,
// the node runs only what Raft needs, and answers health checks with the reason.
func (d *Daemon) awaitMigration(ctx context.Context) error {
	if !d.node.Migrating() {
		return nil
	}
	d.startPeerServer()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := d.startGossip(); err != nil {
		d.log.Warn("gossip is off until the migration is complete", "err", err)
	} else {
		gossip := d.gossip.Load()
		d.background(func() { d.keepJoining(ctx, gossip) })
	}
	return d.config.awaitDependency(ctx, d.log, func() (string, error) {
		return d.node.WhyMigrating(ctx), nil
	}, d.node.Migrated())
}

// keepJoining contacts the other members until ctx ends, so that the leader finds a migrating node
// whose address has changed. Each machine that is switched off delays an attempt by seconds.
func (d *Daemon) keepJoining(ctx context.Context, gossip *cluster.Gossip) {
	for ; ctx.Err() == nil; background.Wait(ctx, introduceEvery) {
		if err := gossip.Join(d.node.View().Nodes()); err != nil {
			d.log.Debug("join gossip", "err", err)
		}
	}
}

// serveJoinProtocol serves connections without a node's identity. A migrating node admits nobody, but
// must tell the nodes of a former epoch about a recovery, or they could elect their own leader.
func (d *Daemon) serveJoinProtocol(w http.ResponseWriter, r *http.Request) {
	switch h := d.joins.Load(); {
	case h != nil:
		h.ServeHTTP(w, r)
	case r.Method == http.MethodGet && r.URL.Path == standingPath:
		(&joinHandler{node: d.node, log: d.log}).serveRemovalStatus(w, r)
	default:
		http.Error(w, "this node is waiting for the migration of its cluster", http.StatusServiceUnavailable)
	}
}
