package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// introduceEvery is how often a node compares its row in the log with its own data.
const introduceEvery = 2 * time.Second

// registerNode keeps this node's row current (address, version, data directory), and keeps
// gossip connected.
func (d *Daemon) registerNode(ctx context.Context) {
	d.seeds, d.anchor = d.files.member.Seeds, d.files.member.Anchor
	for {
		if err := d.registerOnce(ctx); err != nil {
			d.log.Debug("introduce this node", "err", err)
		}
		if err := errors.Join(d.rememberMembers(), d.followBundle()); err != nil {
			d.log.Warn("remember the members", "err", err)
		}
		d.joinGossip(ctx)
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.UntilTick(introduceEvery)):
		}
	}
}

func (d *Daemon) registerOnce(ctx context.Context) error {
	row := d.node.View().Node(d.node.NodeID())
	if row == nil {
		// A rebuilt node has no state until it replicates again, and that needs its new
		// incarnation in the log.
		return d.reportIncarnation(ctx)
	}
	if row.Status == lifecycle.Removed {
		return errors.New("this node was removed from the cluster")
	}
	want := d.update()
	if row.Incarnation == d.files.dir.Incarnation() {
		want.Incarnation = ""
	}
	if len(row.IdentityKey) == 0 && d.node.View().Cluster().Settings.TLSIssuer != "" {
		want.IdentityKey = d.cert.Leaf().RawSubjectPublicKeyInfo
	}
	current := want.Incarnation == "" && want.IdentityKey == nil && row.Addrs == want.Addrs && row.Region == want.Region && row.MaxFormat == want.MaxFormat && row.Version == want.Version && row.Driver == want.Driver
	if current {
		return nil
	}
	var err error
	if lead := d.node.Leadership(); !lead.Self && lead.Leader != "" {
		err = d.reporter.updateNode(ctx, lead.Leader, &want)
	} else {
		_, err = d.reporter.Propose(ctx, &want)
	}
	return err
}

func (d *Daemon) update() command.UpdateNode {
	return command.UpdateNode{Region: d.config.Region, ID: d.node.NodeID(), Addrs: d.config.addrs(), MaxFormat: d.config.reportedFormat(d.node.View().Cluster()), Version: d.version,
		Driver: d.config.KeyStore.Driver, Incarnation: d.files.dir.Incarnation()}
}

// reportedFormat returns the newest format that the node claims to support. No leader of any release
// raises the format beyond it, so hold_format works whichever node leads. cluster is nil while a
// rebuilt node has no state; registerOnce corrects the claim long before a raise is due.
func (c *Config) reportedFormat(cluster *lifecycle.Cluster) uint64 {
	if c.HoldFormat && cluster != nil {
		return max(cluster.Format, command.MinServedFormat) // a new node may still be replaying older entries
	}
	return command.MaxFormat
}

// reportIncarnation reports the new incarnation to the known members, until the leader has
// received it.
func (d *Daemon) reportIncarnation(ctx context.Context) error {
	last := errors.New("no other node is known")
	for id := range d.seeds {
		if id == d.node.NodeID() {
			continue
		}
		err := d.reporter.updateNode(ctx, id, new(d.update()))
		if err == nil {
			return nil
		}
		last = err
	}
	return fmt.Errorf("report the new incarnation: %w", last)
}

// rememberMembers stores the list of members outside the state. After a rebuild, the node
// knows the others, and who must sign its first snapshot, only from there.
func (d *Daemon) rememberMembers() error {
	now, anchor := d.node.Members(), d.node.SnapshotAnchor()
	if len(now) == 0 || maps.Equal(now, d.seeds) && anchor.Equal(d.anchor) {
		return nil
	}
	d.mux.Recheck() // closes the connections of removed nodes
	m := d.files.member
	m.Seeds, m.Anchor = now, anchor
	if err := d.files.writeMembership(m); err != nil {
		return err
	}
	d.seeds, d.anchor = now, anchor
	return nil
}

// followBundle trusts the CA certificates of new members.
func (d *Daemon) followBundle() error {
	if d.node.View().Node(d.node.NodeID()) == nil {
		return nil // the state predates this node's join or restore, so its bundle is newer
	}
	bundle, err := d.issuer.Bundle()
	if err != nil {
		return err
	}
	return d.cert.Follow(bundle)
}

// joinGossip starts gossip if need be, and contacts the members that it does not hear.
func (d *Daemon) joinGossip(ctx context.Context) {
	gossip := d.gossip.Load()
	if gossip == nil {
		if err := d.startGossip(); err != nil {
			d.log.Debug("start gossip", "err", err)
			return
		}
		d.log.Info("gossip is on")
		if ctx.Err() != nil { // stop may have looked for it already
			if err := d.stopGossip(); err != nil {
				d.log.Debug("stop gossip", "err", err)
			}
			return
		}
		if gossip = d.gossip.Load(); gossip == nil { // stopped meanwhile
			return
		}
	}
	if err := gossip.Join(d.node.View().Nodes()); err != nil {
		d.log.Debug("join gossip", "err", err)
	}
}
