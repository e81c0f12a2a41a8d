package cluster

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/cluster/internal/commitfile"
	"github.com/chancery-project/chancery/cluster/internal/syncmeter"
	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// Config configures a Node. The comments name the defaults of zero durations.
type Config struct {
	ID      lifecycle.NodeID
	Key     crypto.Signer // the identity key, whose hash is ID; signed_changes=required needs it
	Dir     *disk.Dir
	Archive *archive.Dir // nil = a new one for the directory in Dir
	Streams Streams      // raft's connections
	Peers   Peers        // calls to other nodes
	Seeds   map[lifecycle.NodeID]Seed
	Address string // advertised node address
	Logger  *slog.Logger

	Elapsed func() time.Duration // for staleness; includes suspended time
	Clock   lease.Clock          // for leases; nil = lease.System
	Wall    func() time.Time
	Report  func(*Report)                 // adds what only the process knows about itself; may be nil
	Hint    func(lifecycle.NodeID) string // address of a node according to gossip, "" = unknown; may be nil
	Fatal   func(reason error)            // ends the process; nil = log and exit

	// RequireUpgradedPeers is called with true before a migrating node has any connection, and with
	// false after the migration. In between, Streams and Peers must refuse earlier releases.
	RequireUpgradedPeers func(bool)

	SyncBolt bool // sync each entry in the bbolt file of the log, without a write-ahead file

	Guard        guard.Store // shows whether the data directory is an older copy; nil = there is none
	WithoutGuard bool        // vote although the guard disagrees, because a person has decided so

	// AcceptLeader is a node that an operator has declared eligible to lead, until this node's state
	// is fresh for the first time. It is empty if there is none.
	AcceptLeader lifecycle.NodeID

	// Anchor says who must have signed this node's first snapshot while it has no state. If it is
	// nil, the node accepts its first state from any eligible leader.
	Anchor *snapshot.Anchor

	// WaitForReleases returns when no release check uses a state older than the given one,
	// and no cache serves an outdated "good" answer. It must not wait for devices, disks or
	// peers. nil = this node releases nothing.
	WaitForReleases func(*state.View)
	// HSM and Hold return why this node must not hold a lease now; nil = it may. They are
	// called many times a second.
	HSM  func() (ok bool, why string)
	Hold func() (why string) // "" = it may

	RaftTimeout   time.Duration // heartbeat, election and leader lease: 1 s; the first two also depend on the timing profile, see pace
	CommitTimeout time.Duration // until Raft itself reports a commit, see notifyCommit: 50 ms
	RefreshEvery  time.Duration // read-index exchange: 500 ms

	// The simulation sets these.
	minFormat        uint64                                      // command.MinServedFormat
	maxAppendEntries int                                         // per Raft request: 256
	wrapLogStore     func(raft.LogStore) raft.LogStore           // injects errors; may be nil
	wrapSnapshots    func(raft.SnapshotStore) raft.SnapshotStore // injects delays; may be nil
	wrapStableStore  func(raft.StableStore) raft.StableStore     // injects delays; may be nil
	syncProbe        func(dir string) error                      // syncmeter.SyncFile
}

// Streams are Raft's connections to other nodes, each authenticated by the other node's
// key.
type Streams struct {
	Listener net.Listener
	Identify func(net.Conn) lifecycle.NodeID
	Dial     func(address string, node lifecycle.NodeID, timeout time.Duration) (net.Conn, error)
}

// Seed is a member that this node knows from another node, before it can read it in the
// log: from the node that let it join, or from a member that it asked while it was behind.
type Seed struct {
	Incarnation string `json:"incarnation"`
	Address     string `json:"address"`
	Ineligible  bool   `json:"ineligible,omitempty"` // it may not lead
	Index       uint64 `json:"index,omitempty"`      // of the last membership change; 0 if an older release wrote the seed
}

// Node is one node of the cluster: Raft, the state machine, its lease, and what it knows
// about the others. It implements ledger.Ledger, ledger.Membership and ledger.Lease.
type Node struct {
	Config
	serverID    raft.ServerID
	raft        *raft.Raft
	transport   *Transport
	fsm         *fsm.FSM
	logs        *LogStore
	base        atomic.Pointer[entryID] // see snapshotBase
	watchdog    *Watchdog
	disks       *diskMeters
	lead        *leadership
	refresh     *coalescer[readPoint] // runs newReadPoint
	confirm     *coalescer[uint64]    // runs confirmRound: the confirmed term
	peers       *registry
	eligibility eligibility
	transferAt  atomic.Int64 // Elapsed time before which no requested transfer is granted
	raftStarted atomic.Bool  // raft is set; the transport starts earlier
	trips       trips
	links       *links
	relays      relayFetches
	freshest    atomic.Pointer[readPoint]
	synced      chan struct{} // closed when freshest is first set
	syncedOnce  sync.Once
	migrated    chan struct{}        // see Migrated
	peersLeader atomic.Pointer[bool] // whether a peer reports a leader; nil until the peers were asked
	holder      *lease.Holder
	rates       *lease.RateCheck
	voter       *lease.Voter
	leaseDue    atomic.Bool            // the next exchange with the leader requests a lease
	leaving     atomic.Pointer[string] // why no further lease is requested
	differs     atomic.Bool            // a node with another state has asked this leader for a lease since the last checkpoint
	survey      surveyor
	silence     silence
	releases    *coalescer[uint64] // runs waitForReleases: the newest index that all release checks use
	endedRights seenRights
	leaseGrants leaseGrants
	fences      fences
	probation   probation
	confirmed   atomic.Pointer[confirmedTerm]
	slowLeader  slowLeader
	unread      *guard.Log // with what a guard is compared that could not be read at the start; only keepGuard uses it then
	epochs      epochs
	guardWriter guardWriter
	commits     *commitfile.File
	conflict    conflictState
	rolledBack  atomic.Bool   // the data directory may have a record of a rollback
	oldDisk     atomic.Bool   // this process detected a rollback
	leaderIndex atomic.Uint64 // of the newest read point, applied or not
	startedAt   time.Duration // Elapsed time
	proposals   chan struct{} // tokens that limit how many proposals wait for a commit
	gatherer    *gatherer
	cancel      context.CancelFunc
	running     sync.WaitGroup
	snapshotAt  atomic.Int64 // unix milliseconds
	reloading   sync.Mutex   // held between reading and changing Raft's configuration
	closed      atomic.Bool

	snapshotJob      atomic.Pointer[snapshotJob] // at the last mark that requested a snapshot
	rejection        atomic.Pointer[SnapshotRejection]
	snapshotRejected chan struct{} // wakes keepSnapshots

	transferFailedAt atomic.Pointer[time.Time] // see canTransferTo
	resignedTerm     atomic.Uint64             // the last term in which Resign tried a transfer
}

var (
	_ ledger.Ledger     = (*Node)(nil)
	_ ledger.Membership = (*Node)(nil)
	_ ledger.Lease      = (*Node)(nil)
)

const (
	defaultRaftTimeout   = time.Second
	defaultCommitTimeout = 50 * time.Millisecond // with 10 ms, an idle leader used a tenth of a core for empty messages
	defaultRefreshEvery  = 500 * time.Millisecond
	maxProposals         = 4096
	trailingLogs         = 20000 // entries kept behind a snapshot for slow followers
	snapshotsKept        = 2     // the newest and one older
)

func (c *Config) defaults() {
	c.RaftTimeout = cmp.Or(c.RaftTimeout, defaultRaftTimeout)
	c.CommitTimeout = cmp.Or(c.CommitTimeout, defaultCommitTimeout)
	c.RefreshEvery = cmp.Or(c.RefreshEvery, defaultRefreshEvery)
	c.minFormat = cmp.Or(c.minFormat, command.MinServedFormat)
	if c.RequireUpgradedPeers == nil {
		c.RequireUpgradedPeers = func(bool) {}
	}
	if c.Wall == nil {
		c.Wall = time.Now
	}
	if c.Clock == nil {
		c.Clock = lease.System
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	if c.Report == nil {
		c.Report = func(*Report) {}
	}
	if c.Hint == nil {
		c.Hint = func(lifecycle.NodeID) string { return "" }
	}
	if c.Fatal == nil {
		c.Fatal = Exit(c.Logger)
	}
	if c.WaitForReleases == nil {
		c.WaitForReleases = func(*state.View) {}
	}
	if c.HSM == nil {
		c.HSM = func() (bool, string) { return true, "" }
	}
	if c.syncProbe == nil {
		c.syncProbe = syncmeter.SyncFile
	}
	if c.Hold == nil {
		c.Hold = func() string { return "" }
	}
}

// serverID returns the id of a data directory in the Raft configuration.
func serverID(id lifecycle.NodeID, incarnation string) raft.ServerID {
	return raft.ServerID(string(id) + "." + incarnation)
}

// nodeOf returns the node of a server id, "" if the id is not valid.
func nodeOf(id raft.ServerID) lifecycle.NodeID {
	node, _, _ := SplitServerID(id)
	return node
}

// Start opens the stores in the data directory and starts the node. init or join must have
// made the directory.
func Start(c Config) (*Node, error) {
	c.defaults()
	n := &Node{Config: c, lead: newLeadership(), links: newLinks(), peers: newRegistry(c.Seeds), eligibility: eligibility{initial: c.Seeds},
		proposals: make(chan struct{}, maxProposals), fences: newFences(), guardWriter: newGuardWriter(), snapshotRejected: make(chan struct{}, 1), synced: make(chan struct{}),
		holder: lease.NewHolder(c.ID, c.Clock, lease.DefaultTiming()), rates: lease.NewRateCheck(c.Clock), voter: lease.NewVoter(c.Clock)}
	n.watchdog = NewWatchdog(StoreLimit, time.Now, func(reason string) { c.Fatal(fmt.Errorf("%s: %w", reason, errDisk)) })
	n.watchdog.Start()
	n.slowLeader.wake = make(chan struct{}, 1)
	n.disks = newDiskMeters(n.watchdog.running)
	if err := n.open(); err != nil {
		n.watchdog.Stop()
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.startedAt = cancel, n.Elapsed()
	n.refresh = newCoalescer(n.newReadPoint)
	n.confirm = newCoalescer(n.confirmRound)
	n.releases = newCoalescer(n.waitForReleases)
	n.running.Go(func() { n.refresh.run(ctx) })
	n.running.Go(func() { n.confirm.run(ctx) })
	n.running.Go(func() { n.releases.run(ctx) })
	n.running.Go(func() { n.watchLeadership(ctx) })
	n.running.Go(func() { n.migrate(ctx) })
	n.running.Go(func() { n.keepFresh(ctx) })
	n.running.Go(func() { n.keepWarm(ctx) })
	n.running.Go(func() { n.lookForLeader(ctx) })
	n.running.Go(func() { n.watchLeader(ctx) })
	n.running.Go(func() { n.tendLease(ctx) })
	n.running.Go(func() { n.keepFences(ctx) })
	n.running.Go(func() { n.watchState(ctx) })
	n.running.Go(func() { n.keepCheckpoints(ctx) })
	n.running.Go(func() { n.keepSnapshots(ctx) })
	n.running.Go(func() { n.keepGuard(ctx) })
	n.running.Go(func() { n.keepCommitIndex(ctx) })
	n.running.Go(func() { n.keepEpoch(ctx) })
	n.running.Go(func() { n.watchSilence(ctx) })
	n.running.Go(func() { n.replaceSlowLeader(ctx) })
	n.probeDisks(ctx)
	return n, nil
}

func (n *Node) open() (err error) {
	logs, err := OpenLogStore(n.Dir.RaftLog(), LogStoreOptions{Watchdog: n.watchdog, Fatal: n.Fatal, ReleaseReserve: n.Dir.ReleaseReserveIfFull})
	if err != nil {
		return fmt.Errorf("open the raft log: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, logs.Close())
		}
	}()
	if err := finishRecovery(n.Dir, logs, n.ID); err != nil {
		return err
	}
	n.serverID = serverID(n.ID, n.Dir.Incarnation())
	files, err := openSnapshots(n.Dir.Snapshots(), raftLogger(n.Logger))
	if err != nil {
		return err
	}
	machine, err := fsm.Start(fsm.Options{Dir: n.Dir.State(), Unclean: n.Dir.Unclean(), Snapshots: files, Log: logs, Archive: n.Archive, Logger: n.Logger, Stop: n.Fatal,
		ReleaseReserve: n.Dir.ReleaseReserveIfFull})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, machine.Close())
		}
	}()
	base, err := checkLog(logs, machine)
	if err != nil {
		return err
	}
	n.base.Store(&base)
	if err := n.Dir.Rebuilt(); err != nil {
		return err
	}
	conflict, err := ReadConflict(n.Dir)
	if err != nil {
		return err
	}
	n.conflict.current.Store(conflict)
	n.rolledBack.Store(readRollback(n.Dir) != "")
	truncated, err := n.replayCommitted(logs, machine)
	if err != nil {
		return err
	}
	if err := n.beginMigration(machine.View(), logs); err != nil {
		return err
	}
	why, err := n.checkGuard(logs, machine, base.index)
	if err != nil {
		return err
	}
	if truncated != "" {
		why, n.unread = truncated, nil // reading the guard cannot end this probation
	}
	if why != "" {
		n.probation.begin(why)
		n.Logger.Error("this node votes only once another leader has brought it up to date", "node", n.ID.Short(), "reason", n.Probation())
		time.Sleep(n.probationWait())
	}
	n.logs, n.fsm = logs, machine
	n.setWriteAhead(machine.View().Cluster())
	n.holder.SetTiming(leaseTiming(machine.View()))
	n.holder.Advance(machine.Position().Index) // this process has released nothing yet
	n.transport = StartTransport(TransportConfig{Local: n.serverID, Address: raft.ServerAddress(n.Address), Listener: n.Streams.Listener,
		Identify: n.Streams.Identify, Dial: n.Streams.Dial, Resolve: n.resolve, Member: n.memberServer,
		Votes: n.votes, CheckLeader: n.checkLeader, CheckEntries: n.checkAppend, node: n, Logger: raftLogger(n.Logger)})
	watched := &watchedFSM{FSM: machine, fatal: n.Fatal, drop: n.holder.Drop}
	var store raft.LogStore = logs
	if n.wrapLogStore != nil {
		store = n.wrapLogStore(store)
	}
	store = measuredLog{LogStore: store, meter: n.disks.raft, syncs: logs.syncsPerBatch}
	store = &raftLogStore{LogStore: store, fatal: n.Fatal, committed: n.queuedCommand, base: n.snapshotBase}
	snapshots := machine.Snapshots()
	if n.wrapSnapshots != nil {
		snapshots = n.wrapSnapshots(snapshots)
	}
	var stable raft.StableStore = logs
	if n.wrapStableStore != nil {
		stable = n.wrapStableStore(stable)
	}
	n.raft, err = raft.NewRaft(n.raftConfig(), newOrderedFSM(&signingFSM{durableFSM: durableFSM{watched, n}}), store, stable, snapshots, timedTransport{n.transport})
	if err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), n.transport.Close())
	}
	n.raftStarted.Store(true)
	n.gatherer = newGatherer(n.raft.Apply)
	if err := n.refuseAlone(why); err != nil {
		return errors.Join(err, n.raft.Shutdown().Error())
	}
	return nil
}

// checkLog verifies a log that was just opened, and deletes the entries that the newest snapshot has
// replaced. It returns that snapshot's last entry.
func checkLog(logs *LogStore, machine *fsm.FSM) (base entryID, err error) {
	list, err := machine.Snapshots().List()
	if err != nil {
		return base, fmt.Errorf("list the snapshots: %w", err)
	}
	if len(list) > 0 {
		base = entryID{list[0].Index, list[0].Term}
	}
	if _, err := logs.Scan(base.index); err != nil {
		return base, fmt.Errorf("check the raft log: %w", err)
	}
	return base, logs.discardReplaced(base, machine.Position().Index)
}

func newestSnapshot(s raft.SnapshotStore) (uint64, error) {
	list, err := s.List()
	if err != nil {
		return 0, fmt.Errorf("list the snapshots: %w", err)
	}
	if len(list) == 0 {
		return 0, nil
	}
	return list[0].Index, nil
}

func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = n.serverID
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = n.pace().follow, n.pace().follow, n.RaftTimeout
	c.BatchApplyCh, c.MaxAppendEntries = true, cmp.Or(n.maxAppendEntries, 256)
	c.CommitTimeout = n.CommitTimeout
	c.NoSnapshotRestoreOnStart = true    // fsm.Start has restored it if necessary
	c.SnapshotThreshold = math.MaxUint64 // keepSnapshots makes them after a number of bytes
	c.TrailingLogs = trailingLogs
	c.ShutdownOnRemove = false
	c.Logger = raftLogger(n.Logger)
	return c
}

// Close stops in this order: it refuses new proposals, hands leadership over, lets Raft
// answer waiting calls, and then stops Raft and the stores.
//
// When Raft shuts down, it does not answer calls that are still in its queue. So everything
// that may wait for it ends before.
func (n *Node) Close() error {
	if !n.closed.CompareAndSwap(false, true) {
		return nil
	}
	n.GiveUpLease("it is stopping")
	n.writeLastGuard()
	n.Resign()
	n.cancel()
	n.running.Wait()
	n.waitForProposals()
	err := n.raft.Shutdown().Error()
	n.snapshotJob.Load().stop()
	n.syncCommitIndex()
	n.watchdog.Stop()
	return errors.Join(err, n.commits.Close(), n.fsm.Close(), n.logs.Close())
}

// Resign transfers leadership, if this node leads and is about to stop. It tries once per term.
func (n *Node) Resign() {
	if lead := n.Leadership(); lead.Self && n.resignedTerm.Swap(lead.Term) != lead.Term {
		if err := n.transferToAny(); err != nil {
			n.Logger.Debug("hand leadership over", "err", err)
		}
	}
}

// waitForProposals waits until Raft has answered all proposals. A leader without a quorum
// steps down after its lease and then answers them. The time limit is for a Raft that hangs.
func (n *Node) waitForProposals() {
	limit := time.NewTimer(StoreLimit + 4*n.RaftTimeout)
	defer limit.Stop()
	for range cap(n.proposals) {
		select {
		case n.proposals <- struct{}{}:
		case <-limit.C:
			return
		}
	}
}

// NodeID returns the id of this node.
func (n *Node) NodeID() lifecycle.NodeID { return n.ID }

// View returns the newest published state.
func (n *Node) View() *state.View { return n.fsm.View() }

// Changed returns a channel that closes when a state newer than index is published.
func (n *Node) Changed(index uint64) <-chan struct{} { return n.fsm.Changed(index) }

// Verified returns a channel that closes when the whole state file has been read and
// verified.
func (n *Node) Verified() <-chan struct{} { return n.fsm.Verified() }
