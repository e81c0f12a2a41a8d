package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/archiver"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/audit/maintenance"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/authority/seal"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/cluster/nodecert"
	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	acmehttp "github.com/chancery-project/chancery/transport/acme"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/discovery"
	"github.com/chancery-project/chancery/transport/peer"
	"github.com/chancery-project/chancery/transport/tlsmux"
)

// Daemon is one running node.
type Daemon struct {
	config    Config
	version   string
	log       *slog.Logger
	metrics   *prometheus.Registry
	files     *nodeFiles
	store     hsm.KeyStore
	journal   *audit.Journal
	mux       *tlsmux.Mux
	node      *cluster.Node
	gossip    atomic.Pointer[cluster.Gossip] // nil until it runs, because the cluster uses it earlier
	ring      *keyring.Ring                  // of the gossip keys
	acmeRing  *keyring.Ring
	service   *authority.Service
	signer    *signing.Signer
	releasing atomic.Pointer[signing.Signer] // the signer, nil until it exists, because the cluster uses it earlier
	token     atomic.Pointer[token]          // of the key store when it worked for the first time
	provision *provision.Reconciler
	peers     *peer.Server
	joins     atomic.Pointer[joinHandler] // nil during a migration
	client    *peer.Client
	cert      *nodecert.Node
	issuer    *nodecert.Issuer
	reporter  *reporter
	consumers *consumer.Service
	issuing   *issuing.Service
	sweeper   atomic.Pointer[issuing.Sweeper] // set after issuing
	acme      *acme.Service
	acmeHTTP  *acmehttp.Handler
	crls      *crl.Store
	crlGate   *crl.RollbackGate
	crlStart  *crl.StartGate
	responder *ocsp.Responder
	fetcher   *http.Client // for the public listeners of other nodes
	usage     *usage.Reporter
	sets      *publish.Cache
	attestor  *publish.Attestor
	status    *nodecert.Status
	caches    caches
	api       *api.API
	members   *discovery.Service
	traffic   atomic.Pointer[trafficCheck]
	seals     *seal.List
	reserve   *disk.Reserve // used by start and then by tendSpace, with the problem that was last logged
	full      atomic.Bool   // the disk is full and the reserve is released
	webhooks  *webhook.Sender
	backups   atomic.Pointer[backup.Service] // nil without a directory for them, and until the node has started
	admin     *http.Server
	cancel    context.CancelFunc
	running   sync.WaitGroup
	backingUp sync.WaitGroup
	seeds     map[lifecycle.NodeID]cluster.Seed // the members as last written; used by registerNode only
	anchor    *snapshot.Anchor                  // likewise
	failed    chan error

	auditMaintenance atomic.Pointer[maintenance.Service] // nil until the node has started
	archiver         atomic.Pointer[archiver.Service]    // likewise
	archive          *archive.Dir

	gossipStart sync.Mutex // held while gossip starts, so that it starts only once

	stopping       atomic.Bool
	closeListeners context.CancelFunc
	serving        sync.WaitGroup // the API and public listeners, until their last request ends

	spaceTrouble string
	forecast     atomic.Pointer[disk.Forecast] // see diskForecast

	backupsLeave       atomic.Bool            // see watchBackupPlace
	identityTrouble    atomic.Pointer[string] // why encryptIdentityLater fails
	identitySettled    atomic.Bool            // encryptIdentityLater has succeeded, or found that the key store cannot encrypt
	identityKeyTrouble atomic.Pointer[string] // why the node could not start again; see watchIdentityKey

	deprecated deprecated.Log
}

// Signer returns the signer of this node, for programs that run a node without its
// listeners.
func (d *Daemon) Signer() *signing.Signer { return d.signer }

// Run runs the node until ctx ends, then stops it in order. It calls ready when all
// listeners answer. If the disk is too full to start, it waits for space.
func Run(ctx context.Context, c Config, version string, ready func(*Daemon)) error {
	log, err := newLogger(c.Log)
	if err != nil {
		return err
	}
	log = log.With("node", c.NodeName)
	if err := guard.Secrets(); err != nil {
		return err
	}
	ballast := make([]byte, ballastBytes)
	defer runtime.KeepAlive(ballast)
	for pause := firstStartPause; ; pause = min(2*pause, maxSpacePause) {
		d := newDaemon(c, version, log)
		err := d.start(ctx)
		switch {
		case err == nil:
			return d.run(ctx, ready)
		case d.node == nil && errors.Is(err, context.Canceled):
			return d.stop(false) // stopped while it waited for a cluster or its key store
		case errors.Is(err, context.Canceled):
			return d.stop(true) // stopped while it waited for the migration
		case !isNoSpace(err):
			return errors.Join(err, d.stop(false))
		}
		if stopErr := d.stop(false); stopErr != nil && !isNoSpace(stopErr) {
			log.Warn("close the data directory", "err", stopErr)
		}
		if err := c.awaitSpace(ctx, log, err, pause); errors.Is(err, context.Canceled) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func newDaemon(c Config, version string, log *slog.Logger) *Daemon {
	d := &Daemon{config: c, version: version, log: log, metrics: prometheus.NewRegistry(), sets: new(publish.Cache), attestor: publish.NewAttestor(), failed: make(chan error, 8)}
	d.metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return d
}

// run serves until ctx ends or a listener fails, and then stops the node.
func (d *Daemon) run(ctx context.Context, ready func(*Daemon)) error {
	d.log.Info("serving", "api", d.config.Listen.API, "public", d.config.Listen.Public, "version", d.version)
	ready(d)
	select {
	case <-ctx.Done():
		d.log.Info("stopping")
		d.drain()
		return d.stop(true)
	case err := <-d.failed:
		return errors.Join(err, d.stop(false))
	}
}

func (d *Daemon) start(ctx context.Context) (err error) {
	if err = d.config.checkNewGuardDir(); err != nil {
		return err
	}
	if d.files, err = d.lockDataDir(ctx); err != nil {
		return err
	}
	d.archive = archive.Beside(d.files.dir.State())
	d.reserve = d.files.dir.OpenReserve()
	d.lookAtSpace()                                            // before anything is written
	if err = disk.ProbeSpace(d.files.dir.Root()); err != nil { // Raft panics if it cannot store its term
		return err
	}
	if err := d.recordGuardDir(ctx); err != nil {
		d.log.Warn("record the directory of the rollback guard", "err", err) // the next start tries again
	}
	if err = d.openKeyStoreAndIdentity(ctx); err != nil {
		return err
	}
	if d.journal, err = audit.Open(d.files.dir.Audit(), audit.Options{Node: d.config.NodeName, Logger: d.log, ReleaseReserve: d.files.dir.ReleaseReserveIfFull}); err != nil {
		return fmt.Errorf("open the audit journal: %w", err)
	}
	if _, err = d.journal.Append(ctx, audit.Record{Kind: audit.Start, Detail: "version " + d.version}); err != nil {
		return fmt.Errorf("write the first audit record: %w", err)
	}
	if d.seals, err = openSeals(d.files); err != nil {
		return err
	}
	if err = d.startClusterWithGuard(ctx); err != nil {
		return err
	}
	d.journal.ObserveSyncs(d.node.BeginAuditSync)
	if d.ring, err = keyring.Load(keyring.Gossip, d.files.store, d.useGossipKeys, d.log); err != nil {
		return err
	}
	if err = d.awaitMigration(ctx); err != nil {
		return err
	}
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d.cancel = cancel
	if err = d.startAuthority(background); err != nil {
		return err
	}
	d.startBackups(background)
	d.startAuditMaintenance(background)
	d.startArchiver(background)
	if err = d.startAdmin(); err != nil {
		return err
	}
	d.background(func() { d.tendSeals(background) })
	d.startPeers()
	if err = d.startGossip(); err != nil {
		d.log.Warn("gossip is off and tried again: until then nodes are found at the addresses in the log only", "err", err)
	}
	d.registerMetrics()
	if err = d.openStatusKey(); err != nil {
		return err
	}
	d.background(func() { d.renewCertificate(background) })
	d.background(func() { d.renewStatusCertificate(background) })
	d.background(func() { d.syncMemberHistory(background) })
	d.background(func() { d.registerNode(background) })
	d.background(func() { d.ring.Follow(background, d.node, d.secretsOf(verbGossipKey)) })
	d.background(func() { d.acmeRing.Follow(background, d.node, d.secretsOf(verbACMESecret)) })
	d.background(func() { d.tendSpace(background) })
	d.background(func() { d.forecastDisk(background) })
	d.background(func() { tuneGC(background) })
	d.background(func() { d.showStatus(background) })
	d.background(func() { d.encryptIdentityLater(background) })
	d.background(func() { d.watchIdentityKey(background) })
	return d.startListeners(background)
}

func (d *Daemon) background(f func()) { d.running.Go(f) }

// startPeerServer serves the requests of other nodes that need only the Raft node. It does nothing if
// the server is running.
func (d *Daemon) startPeerServer() {
	if d.peers != nil {
		return
	}
	d.peers = peer.NewServer(d.log)
	d.peers.Authorize = d.authorizePeer
	serveCluster(d.peers, d.node)
	serveLostEntries(d.peers, d.node)
	d.serve("peers", func() error { return d.peers.Serve(d.mux.Listener(tlsmux.Peer)) })
	joiners := newJoinServer(http.HandlerFunc(d.serveJoinProtocol), d.log)
	d.serve("joiners", func() error { return joiners.Serve(d.mux.Listener(tlsmux.Join)) })
}

// startPeers serves all requests of other nodes, and of nodes that join.
func (d *Daemon) startPeers() {
	d.joins.Store(&joinHandler{d.config, d.service, d.node, d.files, d.ring, d.issuer, d.log})
	d.startPeerServer()
	serveVerbs(d.peers, d.node, d.service, d.ring, d.journal)
	serveACME(d.peers, d.acmeHTTP, d.acmeRing, d.node.View)
	serveArchive(d.peers, d.archiver.Load())
	serveConsumers(d.peers, d.signer, d.consumers)
	d.serveDeprecated(d.peers)
	serveTestTokens(d.peers, d.signer)
	serveCRLs(d.peers, d.crls)
	d.serveMembers()
}

// serve runs a listener. If it fails, the process stops.
func (d *Daemon) serve(what string, f func() error) {
	d.background(func() {
		if err := f(); err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, http.ErrServerClosed) {
			select {
			case d.failed <- fmt.Errorf("serve %s: %w", what, err):
			default: // the process is stopping because of an earlier error
			}
		}
	})
}

// serveRequests is serve for a listener that drain waits for.
func (d *Daemon) serveRequests(what string, f func() error) {
	d.serving.Add(1)
	d.serve(what, func() error {
		defer d.serving.Done()
		return f()
	})
}

// drainTimeout bounds how long a node that was told to stop keeps its lease for running requests.
const drainTimeout = 3 * time.Second

// drain lets running requests finish while the node still works. Leadership goes first, because
// the other nodes forward requests to the leader's API port.
func (d *Daemon) drain() {
	d.stopping.Store(true)
	d.node.Resign()
	d.closeListeners()
	drained := make(chan struct{})
	d.background(func() {
		d.serving.Wait()
		close(drained)
	})
	select {
	case <-drained:
	case <-time.After(drainTimeout):
	}
}

// stop stops everything in this order: the lease, so that nothing more is released, then
// new requests, leadership and Raft, and then the stores.
func (d *Daemon) stop(clean bool) error {
	var errs []error
	note := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	if d.node != nil {
		d.node.GiveUpLease("it is stopping")
	}
	if clean && d.usage != nil {
		d.tellLast()
	}
	if d.cancel != nil {
		d.cancel()
	}
	if d.admin != nil {
		note(d.admin.Close())
	}
	if d.peers != nil {
		note(d.peers.Close())
	}
	note(d.stopGossip())
	d.backingUp.Wait() // it reads the state for its last withdrawals
	if d.node != nil {
		note(d.node.Close())
	}
	if d.mux != nil {
		note(d.mux.Close())
		if clean {
			d.savePeerIPs()
		}
	}
	d.running.Wait()
	note(d.stopGossip()) // a background task may have started it since the first call
	if d.journal != nil {
		if _, err := d.journal.Append(context.Background(), audit.Record{Kind: audit.Stop}); err != nil {
			note(err)
		}
		note(d.journal.Close())
	}
	if d.store != nil {
		note(d.store.Close())
	}
	if d.files != nil {
		if clean && len(errs) == 0 {
			note(d.files.dir.Close())
		} else {
			note(d.files.dir.Abandon())
		}
	}
	return errors.Join(errs...)
}
