package daemon

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/nodecert"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
	"github.com/chancery-project/chancery/transport/tlsmux"
)

// AcceptLeader lets the node follow id until it has caught up, even if its state says that id has
// no vote or is quarantined.
func (c *Config) AcceptLeader(id lifecycle.NodeID) error {
	if err := lifecycle.CheckNodeID(id); err != nil {
		return fmt.Errorf("--accept-leader needs a full node id, as in this node's log or `chancery node list -o json`: %w", err)
	}
	c.acceptLeader = id
	return nil
}

// startCluster opens the node port and the Raft node on it.
func (d *Daemon) startCluster() (err error) {
	id := d.files.key.NodeID()
	d.mux = tlsmux.New(tlsmux.Config{Member: func(other lifecycle.NodeID) bool { return d.node != nil && d.node.Member(other) }, Logger: d.log,
		LastIPs: d.takePeerIPs()})
	d.client = peer.NewClient(d.mux, d.addressOf)
	if d.cert, err = nodecert.LoadNode(d.files.store, d.files.key, d.mux.SetCertificate); err != nil {
		return err
	}
	raftListener := d.mux.Listener(tlsmux.Raft)
	node, err := cluster.Start(cluster.Config{ID: id, Key: d.files.key.Signer(), Dir: d.files.dir, Archive: d.archive, Address: d.config.Advertise.Node, Logger: d.log, Elapsed: elapsed,
		Peers: caller{d.client}, Seeds: d.files.member.Seeds, Anchor: d.files.member.Anchor, Report: d.report, Hint: d.hint, AcceptLeader: d.config.acceptLeader,
		WaitForReleases: d.waitForReleases, Hold: d.whyNoLease, HSM: d.keyStoreHolds, Guard: d.config.guardStore(d.store), WithoutGuard: d.config.withoutGuard, SyncBolt: !d.config.WriteAhead,
		RequireUpgradedPeers: d.mux.RequireUpgradedPeers,
		Streams:              cluster.Streams{Listener: raftListener, Identify: identify, Dial: d.dialRaft}})
	if err != nil {
		return err
	}
	d.node, d.attestor.CheckClock = node, node.CheckClock
	d.issuer = &nodecert.Issuer{Node: id, CA: d.files.ca, Store: d.files.store, View: node.View, Now: time.Now}
	port, err := net.Listen("tcp", d.config.Listen.Node)
	if err != nil {
		return fmt.Errorf("listen for nodes: %w", err)
	}
	return d.mux.Start(port)
}

func (d *Daemon) addressOf(id lifecycle.NodeID) (string, error) {
	if addr, ok := d.node.AddressOf(id); ok {
		return addr, nil
	}
	return "", fmt.Errorf("no address is known of node %s", id.Short())
}

func identify(c net.Conn) lifecycle.NodeID {
	if m, ok := c.(*tlsmux.Conn); ok {
		return m.Peer().NodeID
	}
	return ""
}

func (d *Daemon) dialRaft(address string, id lifecycle.NodeID, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return d.mux.Dial(ctx, address, tlsmux.Raft, id)
}

// report adds what only this process knows about itself.
func (d *Daemon) report(r *cluster.Report) {
	r.Version = d.version
	r.CertExpiresMS = d.cert.Leaf().NotAfter.UnixMilli()
	r.DiskFull = d.full.Load()
	r.DiskFullInMS = d.diskForecast().FullIn.Milliseconds()
	d.reportTrouble(r)
	d.reportRisks(r)
	h := d.store.Health()
	r.KeyStore = cluster.KeyStoreReport{Driver: d.store.Driver(), OK: h.OK, Why: h.Why}
	d.reportKeyStoreSpeed(&r.KeyStore)
	if d.releasing.Load() != nil { // set after provision
		s := d.provision.State()
		r.KeyStore.Orphans, r.KeyStore.Missing = s.Orphans, s.Missing
		d.offer(r)
	}
}
