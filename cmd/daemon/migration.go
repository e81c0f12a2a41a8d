package daemon

import (
	"context"
	"net/http"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// awaitMigration returns when the node's state has a format that this release serves. Until then,
// the node runs only what Raft needs, and answers health checks with the reason.
func (d *Daemon) awaitMigration(ctx context.Context) error {
	if !d.node.Migrating() {
		return nil
	}
	d.startPeerServer()
	// Gossip lets the leader find a node whose address has changed. Joining runs in the background,
	// because each machine that is switched off delays it by seconds.
	if err := d.startGossip(); err != nil {
		d.log.Warn("gossip is off, and will be retried: until then, a changed address can block the migration", "err", err)
	}
	waiting, done := context.WithCancel(ctx)
	defer done()
	d.background(func() {
		for ; waiting.Err() == nil; background.Wait(waiting, introduceEvery) {
			d.joinGossip(ctx)
		}
	})
	return d.config.awaitDependency(ctx, d.log, func() (string, error) {
		return d.node.WhyMigrating(ctx), nil
	}, d.node.Migrated())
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
		transport.WriteError(w, wire.Errorf(wire.NotLeader, "this node is waiting for the migration of its cluster"))
	}
}
