package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/internal/syncmeter"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A leader with a slow disk delays every change and every lease, and Raft does not replace it, because
// heartbeats need no disk. So it transfers leadership by itself.
//
// Only its own measurements can cause that: of its syncs, and of the time that the other voters take to
// store entries. What a voter reports about itself can only exclude that voter.
const (
	handOverAt = 2 * syncmeter.SlowAt // the leader's typical sync time
	fasterBy   = 3                    // how many times faster a voter must be, including the round trip

	// maxVoterSync is the longest that a voter may need for entries, without the round trip. A vote
	// takes eight syncs, which must fit into an election timeout.
	maxVoterSync = 200 * time.Millisecond

	timingsValid = 10 * time.Second // how long a timing of a follower is used
	barrierEvery = 15 * time.Second // between empty entries that only serve to time the followers
	auditGrace   = 3 * time.Second  // for followers to probe their audit volumes, see watchDisks

	// The pause after an attempt doubles each time, and starts over after quietFor without one.
	minHandOverPause     = 10 * time.Second
	minPauseAfterSuccess = time.Minute
	maxHandOverPause     = 10 * time.Minute
	quietFor             = 3 * maxHandOverPause
)

// Values of DiskReport.WhyLeading.
const (
	leadsAlone        = "it is the only voter"
	leadsTolerably    = "it only hands over once a sync takes 500ms"
	leadsRecovering   = "its latest sync was fast"
	leadsUnmeasured   = "it is still measuring the other voters"
	leadsNoMajority   = "too few voters are running and fast enough to elect another leader"
	leadsNoSuccessor  = "no faster voter is ready to lead"
	leadsAfterAttempt = "it has handed over, or tried to, a short time ago"
	leadsHandingOver  = "it is handing over right now"
)

// slowLeader is the state of the transfers that slow disks cause.
type slowLeader struct {
	wake         chan struct{}
	whyLeading   atomic.Pointer[string]
	transferring atomic.Bool // proposals are refused, because Raft would sync them before the transfer

	// Only replaceSlowLeader uses these.
	pause     time.Duration
	notBefore time.Time
	lastTried lifecycle.NodeID // the target of the last attempt, if that failed

	mu        sync.Mutex // protects barrierAt
	barrierAt time.Time
}

// watchDisks runs at each refresh, and does not block. If the leader has a slow volume, every node probes
// its own, because an idle one would not notice that it is slow too.
func (n *Node) watchDisks() {
	lead := n.Leadership()
	slow := lead.Self && n.Disk().Slow
	if p := n.freshest.Load(); p != nil && !lead.Self {
		slow = slices.ContainsFunc(p.reports, func(r Report) bool { return r.Node == lead.Leader && r.Disk.Slow })
	}
	if !slow {
		return
	}
	n.disks.raft.Recheck()
	n.disks.audit.Recheck()
	select {
	case n.slowLeader.wake <- struct{}{}:
	default:
	}
}

// replaceSlowLeader transfers leadership when this node leads with a slow disk.
func (n *Node) replaceSlowLeader(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.slowLeader.wake:
		}
		for range clock.Every(ctx, n.RaftTimeout/4) { // a slow leader's refreshes are rare
			if !n.Leadership().Ready || !n.Disk().Slow {
				break
			}
			next, why := n.fasterVoter(ctx)
			n.slowLeader.whyLeading.Store(&why)
			if next != nil {
				n.leaveTo(next)
			}
		}
		n.slowLeader.whyLeading.Store(nil)
	}
}

// fasterVoter returns the voter that should lead instead of this slow node, or nil and the reason.
func (n *Node) fasterVoter(ctx context.Context) (next *lifecycle.Node, why string) {
	v, voters := n.View(), n.voterServers()
	log := n.disks.raft.Read()
	own, auditOnly := log, false
	if !needsHandOver(log) {
		own, auditOnly = n.disks.audit.Read(), true
	}
	switch {
	case len(voters) == 1:
		return nil, leadsAlone
	case !needsHandOver(own):
		return nil, leadsTolerably
	case !own.Suspect: // if all disks have just recovered, the followers' timings show it before the median does
		return nil, leadsRecovering
	case auditOnly && own.SlowFor < auditGrace:
		return nil, leadsUnmeasured
	case time.Now().Before(n.slowLeader.notBefore):
		return nil, leadsAfterAttempt
	}

	ready := slices.DeleteFunc(slices.Clone(voters), func(id raft.ServerID) bool { return !n.readyToLead(id, auditOnly) })
	if len(ready) == 0 {
		return nil, leadsNoSuccessor
	}
	// Earlier timings may date from before all disks became slow.
	fast, timed := n.fastVoters(own.Typical, time.Now().Add(-min(own.SlowFor, timingsValid)))
	if !timed {
		if n.timeFollowers() || own.SlowFor < timingsValid {
			return nil, leadsUnmeasured
		}
		return nil, leadsNoMajority
	}
	// A slow vote arrives after the election's timeout. If this node's were needed, a transfer would
	// leave the cluster without any leader.
	electors := len(fast)
	if log.Typical <= maxVoterSync && !log.Suspect {
		electors++
	}
	if 2*electors <= len(voters) {
		return nil, leadsNoMajority
	}

	var candidates []*lifecycle.Node
	for _, id := range ready {
		if _, ok := fast[nodeOf(id)]; ok {
			candidates = append(candidates, v.Node(nodeOf(id)))
		}
	}
	settings := v.Cluster().Settings
	slices.SortFunc(candidates, func(a, b *lifecycle.Node) int {
		return cmp.Or(
			cmp.Compare(truth(a.ID == n.slowLeader.lastTried), truth(b.ID == n.slowLeader.lastTried)),
			cmp.Compare(settings.LeaderRank(a.Region), settings.LeaderRank(b.Region)),
			cmp.Compare(fast[a.ID], fast[b.ID]))
	})
	for _, c := range candidates {
		if n.reachesElectors(ctx, c.ID, fast, electors-len(voters)/2-1) {
			return c, leadsHandingOver
		}
	}
	return nil, leadsNoSuccessor
}

func needsHandOver(r syncmeter.Reading) bool {
	return r.Verdict != syncmeter.Fine && r.Typical >= handOverAt
}

// readyToLead reports whether nothing speaks against a voter as the next leader, apart from its timings.
// With needsReport, it must have reported that its disks are fine.
func (n *Node) readyToLead(server raft.ServerID, needsReport bool) bool {
	id := nodeOf(server)
	row := n.View().Node(id)
	if id == n.ID || row == nil || !row.Voter || row.Status != lifecycle.Member || !n.canSucceed(row) {
		return false
	}
	r, ok := n.peers.recentReport(id, n.Elapsed(), n.Wall())
	if !ok || !r.Verified || r.Probation != "" || n.Heard(id).Behind > catchUpGap {
		return false
	}
	if r.DiskFull || (time.Duration(r.OffsetMS)*time.Millisecond).Abs() > ledger.MaxClockOffset {
		return false // it would hand over again
	}
	return !r.Disk.Slow && !r.Disk.Suspect && (r.Disk.SyncUS > 0 || !needsReport)
}

// fastVoters returns the timings of the other voters that store entries far faster than own, and can
// vote in time. timed reports whether any voter has been timed since the given time.
func (n *Node) fastVoters(own time.Duration, since time.Time) (fast map[lifecycle.NodeID]time.Duration, timed bool) {
	fast = map[lifecycle.NodeID]time.Duration{}
	trips := n.RoundTrips()
	for _, server := range n.voterServers() {
		id := nodeOf(server)
		timing, ok := n.transport.appends.worstSince(server, since)
		if !ok || !timing.stored || id == n.ID {
			continue
		}
		timed = true
		r, heard := n.peers.recentReport(id, n.Elapsed(), n.Wall())
		if heard && r.Probation == "" && timing.took*fasterBy <= own && timing.took-trips[id] <= maxVoterSync {
			fast[id] = timing.took
		}
	}
	return fast, timed
}

// reachesElectors asks a candidate for its links. It returns false if the candidate does not respond, or
// if its links to more than spare of the fast voters are down.
func (n *Node) reachesElectors(ctx context.Context, candidate lifecycle.NodeID, fast map[lifecycle.NodeID]time.Duration, spare int) bool {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	r, err := n.probe(ctx, candidate, true)
	if err != nil {
		return false
	}
	if r.Network == nil {
		return true
	}
	for _, link := range r.Network.Links {
		if _, needed := fast[link.Peer]; needed && link.State != LinkUp {
			spare--
		}
	}
	return spare >= 0
}

// timeFollowers appends an empty entry, so that an idle leader has something to time. It reports whether
// it did. It does not wait, because Raft's main loop may be in a slow sync.
func (n *Node) timeFollowers() bool {
	s := &n.slowLeader
	s.mu.Lock()
	due := len(n.proposals) == 0 && time.Since(s.barrierAt) >= barrierEvery
	if due {
		s.barrierAt = time.Now()
	}
	s.mu.Unlock()
	if due {
		n.raft.Barrier(time.Millisecond)
	}
	return due
}

// leaveTo makes one attempt to transfer leadership.
//
// Raft starts the transfer and its timeout after the sync in progress, and accepts no entries from then
// on. It reports a timeout even after a success, because this node first has to sync its vote. Its state
// changes before that.
func (n *Node) leaveTo(next *lifecycle.Node) {
	s := &n.slowLeader
	disk := n.Disk()
	n.Logger.Warn("this leader's disk is slow: transferring leadership", "to", next.Name, "volume", disk.Volume, "sync", disk.Sync().Round(time.Millisecond))
	s.transferring.Store(true)
	err := n.startTransfer(next.ID)
	s.transferring.Store(false)

	if time.Since(s.notBefore) > quietFor {
		s.pause = 0
	}
	s.pause = min(max(2*s.pause, minHandOverPause), maxHandOverPause)
	s.lastTried = ""
	if n.raft.State() == raft.Leader {
		n.Logger.Warn("transfer leadership", "to", next.Name, "err", err, "retry_in", s.pause)
		s.lastTried = next.ID
	} else {
		s.pause = max(s.pause, minPauseAfterSuccess)
	}
	s.notBefore = time.Now().Add(s.pause)
}

// slowVoterKept is how long another node counts as slow after the last sign of that.
const slowVoterKept = time.Minute

// hasSlowDisk reports whether another node has recently reported a slow disk.
func (n *Node) hasSlowDisk(id lifecycle.NodeID) bool { return n.peers.reportedSlow(id, n.Elapsed()) }
