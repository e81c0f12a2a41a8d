package daemon

import "context"

// awaitMigration returns when the node's state has a format that this release serves. Until then,
// the node runs only what Raft needs, and answers health checks with the reason.
func (d *Daemon) awaitMigration(ctx context.Context) error {
	if !d.node.Migrating() {
		return nil
	}
	d.startPeerServer()
	return d.config.awaitDependency(ctx, d.log, func() (string, error) {
		d.joinGossip(ctx) // so that the leader finds a node whose address has changed
		return d.node.WhyMigrating(ctx), nil
	}, d.node.Migrated())
}
