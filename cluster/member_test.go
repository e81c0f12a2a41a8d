package cluster

import (
	"crypto"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// member is a node with the data directory it lives in.
type member struct {
	minFormat             uint64 // of an older release; 0 = this one
	requiresUpgradedPeers atomic.Bool

	lab  *lab
	id   lifecycle.NodeID
	key  crypto.Signer
	name string
	root string

	dir    *disk.Dir
	node   atomic.Pointer[Node]
	seeds  map[lifecycle.NodeID]Seed
	anchor *snapshot.Anchor

	jump      atomic.Int64 // added to its lease clock
	offset    atomic.Int64 // added to its wall clock
	step      atomic.Int64 // by which its wall clock is set at each reading
	leap      atomic.Int64 // added to the clocks that its leases are counted with
	rate      atomic.Pointer[rate]
	hold      atomic.Value // string: why it must not hold a lease
	hsm       atomic.Value // string: why its key store does not work
	waits     atomic.Uint64
	waitedFor atomic.Uint64 // index of the state that waitForReleases had last
	hint      atomic.Value  // string: where gossip says that everybody is

	guard        guard.Store
	withoutGuard bool
	acceptLeader lifecycle.NodeID
	syncBolt     bool

	rejectedAt atomic.Int64 // when a follower last rejected its request
	rejections atomic.Int64
	crashAt    atomic.Pointer[string] // the log message at which it crashes
	diskFull   atomic.Bool            // its log accepts no entries
	crashed    atomic.Bool            // it has a crash image

	snapshotDelay atomic.Int64 // how long its next own snapshot takes
	delays        syncDelays
	diskLie       atomic.Pointer[DiskReport] // what it reports instead of its measurements
	editReport    atomic.Pointer[func(*Report)]

	mu     sync.Mutex
	reason error // why it stopped by itself

	handOvers []time.Time // see takeHandOvers
}

// open opens the data directory without starting anything in it.
func (m *member) open() {
	m.lab.t.Helper()
	dir, err := disk.Open(m.root, disk.Options{})
	if err != nil {
		m.lab.t.Fatal(err)
	}
	m.dir = dir
}

// tryStart starts the node.
func (m *member) tryStart() error {
	if m.dir == nil {
		m.open()
	}
	l := m.lab
	if m.why() != nil { // a new process
		m.set(nil)
		l.network.isolate(m, false)
	}
	n, err := Start(Config{
		ID: m.id, Key: m.key, Dir: m.dir, Address: m.name, Seeds: m.seeds, Anchor: m.anchor, Peers: caller{m}, Streams: l.network.attach(m),
		Logger:  slog.New(slog.NewTextHandler(m, &slog.HandlerOptions{Level: slog.LevelDebug})).With("at", m.name),
		Elapsed: m.elapsed, Wall: m.wall, Fatal: m.fatal, Hint: m.heard, RaftTimeout: l.timeout, CommitTimeout: l.commit, RefreshEvery: l.refresh,
		Clock: m.clock, WaitForReleases: m.waitForReleases, Hold: func() string { return text(&m.hold) },
		Guard: m.guard, WithoutGuard: m.withoutGuard, SyncBolt: m.syncBolt, AcceptLeader: m.acceptLeader,
		minFormat: m.minFormat, RequireUpgradedPeers: m.requiresUpgradedPeers.Store,
		maxAppendEntries: l.maxAppendEntries, wrapLogStore: func(s raft.LogStore) raft.LogStore { return delayedLog{fillableLog{s, &m.diskFull}, &m.delays} },
		wrapStableStore: func(s raft.StableStore) raft.StableStore { return delayedStable{s, &m.delays} },
		syncProbe:       m.delays.probe, Report: m.falsifyReport,
		wrapSnapshots: func(s raft.SnapshotStore) raft.SnapshotStore { return delayedSnapshots{s, &m.snapshotDelay} },
		HSM:           func() (bool, string) { why := text(&m.hsm); return why == "", why },
	})
	if err != nil {
		l.network.detach(m)
		_ = m.dir.Abandon() // nothing was started in it
		m.dir = nil
		return err
	}
	m.node.Store(n)
	return nil
}

func (m *member) start() {
	m.lab.t.Helper()
	if err := m.tryStart(); err != nil {
		m.lab.t.Fatal(err)
	}
}

// stop closes the node and its directory. A node that has stopped by itself may
// say so again.
func (m *member) stop() {
	m.lab.t.Helper()
	if n := m.node.Swap(nil); n != nil {
		m.delays.stopping.Store(true)
		defer m.delays.stopping.Store(false)
		if err := n.Close(); err != nil && m.why() == nil {
			m.lab.t.Errorf("close %s: %v", m.name, err)
		}
		m.lab.network.detach(m)
	}
	if m.dir != nil {
		if err := m.dir.Close(); err != nil {
			m.lab.t.Error(err)
		}
		m.dir = nil
	}
}

// crash takes the member off the network first, so that it can tell nobody.
func (m *member) crash() {
	m.lab.t.Helper()
	m.lab.network.isolate(m, true)
	m.stop()
	m.lab.network.isolate(m, false)
}

func (m *member) elapsed() time.Duration {
	return m.lab.elapsed() + time.Duration(m.jump.Load())
}

func (m *member) wall() time.Time { return time.Now().Add(time.Duration(m.offset.Add(m.step.Load()))) }

func (m *member) heard(lifecycle.NodeID) string { return text(&m.hint) }

func text(v *atomic.Value) string {
	s, _ := v.Load().(string)
	return s
}

// rate is how a member's lease clocks run since it was set.
type rate struct {
	since   time.Time
	reading time.Duration
	percent time.Duration // of the right rate
}

// run sets the rate of the member's lease clocks, from what they show now.
func (m *member) run(percent time.Duration) {
	m.rate.Store(&rate{time.Now(), m.clock().Raw, percent})
}

// clock is the one that leases are counted with.
func (m *member) clock() lease.Reading {
	d := time.Since(m.lab.started) + time.Hour
	if r := m.rate.Load(); r != nil {
		d = r.reading + time.Since(r.since)*r.percent/100
	}
	d += time.Duration(m.leap.Load())
	return lease.Reading{Raw: d, Boot: d}
}

func (m *member) waitForReleases(v *state.View) {
	m.waits.Add(1)
	m.waitedFor.Store(v.Position().Index)
}

// fatal is the end of a process, as far as the others can see.
func (m *member) fatal(reason error) {
	m.mu.Lock()
	if m.reason == nil {
		m.reason = reason
	}
	m.mu.Unlock()
	m.lab.network.isolate(m, true)
}

func (m *member) set(reason error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reason = reason
}

// why it stopped by itself, nil while it runs.
func (m *member) why() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reason
}

func (m *member) nodeRecord() command.NodeRecord {
	return command.NodeRecord{ID: m.id, Name: m.name, Incarnation: m.dir.Incarnation(), CACert: []byte{0x30}, MaxFormat: command.MaxFormat,
		Addrs: lifecycle.Addrs{Node: m.name, API: m.name, Public: m.name}}
}
