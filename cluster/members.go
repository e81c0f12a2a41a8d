package cluster

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// registry has what this node knows about others besides the log: the members it was
// configured with, and while it leads, their last reports. It is safe for concurrent use.
type registry struct {
	mu    sync.Mutex
	seeds map[lifecycle.NodeID]Seed
	heard map[lifecycle.NodeID]heard
	last  map[lifecycle.NodeID]time.Duration // when each last reported to this node, in any term
	seen  map[lifecycle.NodeID]time.Duration // like last, but including surveys and what leaders forwarded
	open  map[lifecycle.NodeID]int           // number of questions without an answer
	slow  map[lifecycle.NodeID]time.Duration // when each last reported a slow disk

	began  time.Duration                      // when this node became leader
	steady map[lifecycle.NodeID]time.Duration // since when each has answered every question with a verified state
}

const (
	// maxOpen is the most unanswered questions to one node, so that a hanging node does not
	// cost a goroutine for each round.
	maxOpen = 64
	// clockHeardFor is how long a node's clock is used after its last report.
	clockHeardFor = 5 * time.Second
)

// heard is a node's last report, with the lease clock at its arrival.
type heard struct {
	report Report
	at     time.Duration
}

// offset returns the node's wall clock minus this one, which shows wall when the lease
// clock shows now. It is computed each time, because this clock may have been set since the
// report.
func (h heard) offset(now time.Duration, wall time.Time) time.Duration {
	return time.UnixMilli(h.report.WallMS).Add(now - h.at).Sub(wall)
}

func newRegistry(seeds map[lifecycle.NodeID]Seed) *registry {
	r := &registry{seeds: map[lifecycle.NodeID]Seed{}, heard: map[lifecycle.NodeID]heard{}, last: map[lifecycle.NodeID]time.Duration{}, open: map[lifecycle.NodeID]int{},
		seen: map[lifecycle.NodeID]time.Duration{}, slow: map[lifecycle.NodeID]time.Duration{}, steady: map[lifecycle.NodeID]time.Duration{}}
	maps.Copy(r.seeds, seeds)
	return r
}

func (r *registry) seed(id lifecycle.NodeID) (Seed, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.seeds[id]
	return s, ok
}

func (r *registry) addSeeds(more map[lifecycle.NodeID]Seed) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.seeds, more)
}

// dropSeeds deletes the seeds, which may name incarnations that have been replaced.
func (r *registry) dropSeeds() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.seeds)
}

// ask counts an open question to a node, unless there are too many. asked ends it.
func (r *registry) ask(id lifecycle.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open[id] >= maxOpen {
		return false
	}
	r.open[id]++
	return true
}

func (r *registry) asked(id lifecycle.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open[id]--
}

func (r *registry) seedIDs() []lifecycle.NodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.seeds))
}

func (r *registry) hear(rep Report, at time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if before, ok := r.heard[rep.Node]; !rep.Verified {
		delete(r.steady, rep.Node)
	} else if _, counted := r.steady[rep.Node]; !ok || !counted || at-before.at > clockHeardFor {
		r.steady[rep.Node] = at
	}
	if rep.Disk.Slow {
		r.slow[rep.Node] = at
	}
	r.heard[rep.Node] = heard{rep, at}
	r.last[rep.Node], r.seen[rep.Node] = at, at
}

// recentReport returns a node's last report with its clock offset, or false if the node is silent.
func (r *registry) recentReport(id lifecycle.NodeID, now time.Duration, wall time.Time) (Report, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h, ok := r.heard[id]
	if !ok || now-h.at > clockHeardFor {
		return Report{}, false
	}
	h.report.OffsetMS = h.offset(now, wall).Milliseconds()
	return h.report, true
}

// reportedSlow reports whether a node suspects its disk now, or found it slow within slowVoterKept.
func (r *registry) reportedSlow(id lifecycle.NodeID, now time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.slow[id]
	return r.heard[id].report.Disk.Suspect || (ok && now-at < slowVoterKept)
}

// noted records when others heard a node, and returns when anybody last heard it, as far as
// this node knows.
func (r *registry) noted(id lifecycle.NodeID, at time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen[id] = max(r.seen[id], at)
	return r.seen[id]
}

// lastSeen returns when any node last heard a node, or false if this one knows of no such time.
func (r *registry) lastSeen(id lifecycle.NodeID) (time.Duration, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.seen[id]
	return at, ok
}

// lastHeard returns when a node last reported to this one, false if never since this one started.
func (r *registry) lastHeard(id lifecycle.NodeID) (time.Duration, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.last[id]
	return at, ok
}

// forget deletes old reports when this node becomes leader.
func (r *registry) forget(now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.heard)
	clear(r.steady)
	r.began = now
}

// health returns the health of a node since this one leads. index is this node's own.
func (r *registry) health(id lifecycle.NodeID, now time.Duration, index uint64) ledger.Heard {
	r.mu.Lock()
	defer r.mu.Unlock()
	h, ok := r.heard[id]
	if !ok {
		return ledger.Heard{Silent: now - r.began, Behind: index}
	}
	out := ledger.Heard{Silent: now - h.at, Verified: h.report.Verified, Behind: index - min(index, h.report.Index)}
	if since, ok := r.steady[id]; ok && out.Silent <= clockHeardFor {
		out.Steady = now - since
	}
	return out
}

// reports returns all reports, ordered by node, with their ages.
func (r *registry) reports(now time.Duration, wall time.Time) []Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Report
	for _, id := range slices.Sorted(maps.Keys(r.heard)) {
		h := r.heard[id]
		h.report.AgeMS, h.report.OffsetMS = (now - h.at).Milliseconds(), h.offset(now, wall).Milliseconds()
		out = append(out, h.report)
	}
	return out
}

func (r *registry) index(id lifecycle.NodeID) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heard[id].report.Index
}

// clockOffset returns the median of the voters' clocks minus this one, with this one
// counted as zero. Of two middle values it takes the nearer to zero, so that no single
// clock decides. It is zero until a majority has reported recently. This clock shows wall
// when the lease clock shows now.
func (r *registry) clockOffset(self lifecycle.NodeID, voters []lifecycle.NodeID, now time.Duration, wall time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]time.Duration, 0, len(voters))
	for _, id := range voters {
		if id == self {
			all = append(all, 0)
		} else if h, ok := r.heard[id]; ok && now-h.at < clockHeardFor {
			all = append(all, h.offset(now, wall))
		}
	}
	if 2*len(all) <= len(voters) {
		return 0
	}
	slices.Sort(all)
	low, high := all[(len(all)-1)/2], all[len(all)/2]
	if low.Abs() < high.Abs() {
		return low
	}
	return high
}

// clockOff returns how far this node's clock is from the voters' median, and whether that
// is too far to propose anything with a date.
func (n *Node) clockOff() (time.Duration, bool) {
	offset := n.peers.clockOffset(n.ID, n.voters(), n.Elapsed(), n.Wall())
	return offset, offset.Abs() > ledger.MaxClockOffset
}

// voterServers returns the voters in the newest Raft configuration.
func (n *Node) voterServers() []raft.ServerID {
	servers := n.raft.GetConfiguration().Configuration().Servers
	out := make([]raft.ServerID, 0, len(servers))
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			out = append(out, s.ID)
		}
	}
	return out
}

// voters returns the nodes of voterServers.
func (n *Node) voters() []lifecycle.NodeID {
	servers := n.voterServers()
	out := make([]lifecycle.NodeID, 0, len(servers))
	for _, id := range servers {
		out = append(out, nodeOf(id))
	}
	return out
}

// Member reports whether a node may talk to this one: it is a member in the state, or a
// seed about which the state says nothing newer.
func (n *Node) Member(id lifecycle.NodeID) bool {
	if row := n.View().Node(id); row != nil {
		return row.Status != lifecycle.Removed
	}
	_, ok := n.peers.seed(id)
	return ok
}

func (n *Node) memberServer(id raft.ServerID) bool {
	node, incarnation, ok := SplitServerID(id)
	if !ok {
		return false
	}
	seed, seeded := n.peers.seed(node)
	if row := n.View().Node(node); row != nil {
		if row.Status == lifecycle.Removed {
			return false
		}
		if row.Incarnation == incarnation {
			return true
		}
	}
	return seeded && seed.Incarnation == incarnation
}

// AddressOf returns the address of a node's port: from gossip, else from the log, else from
// a seed. It may be wrong, but the node that answers must have the right key.
func (n *Node) AddressOf(id lifecycle.NodeID) (string, bool) {
	if hint := n.Hint(id); hint != "" {
		return hint, true
	}
	if row := n.View().Node(id); row != nil && row.Status != lifecycle.Removed {
		return row.Addrs.Node, true
	}
	if s, ok := n.peers.seed(id); ok {
		return s.Address, true
	}
	return n.eligibility.address(id)
}

func (n *Node) resolve(id raft.ServerID) (string, bool) { return n.AddressOf(nodeOf(id)) }

// Status describes the cluster as this node knows it.
type Status struct {
	ledger.Leadership
	State   string // raft state of this node: Leader, Follower, Candidate
	Reports []Report
	Servers map[string]bool           // server id -> has a vote
	Silent  map[lifecycle.NodeID]bool // of a Survey: nodes that did not answer

	// Relayed has the nodes whose reports a Survey got only through another node.
	Relayed map[lifecycle.NodeID]bool
	// LeaderLost has the nodes that the leader has not heard for some seconds, if this node is in
	// contact with it. Only Survey sets it.
	LeaderLost map[lifecycle.NodeID]bool
}

// Status returns what this node knows, without asking others.
func (n *Node) Status() Status {
	servers, err := n.Servers()
	if err != nil {
		servers = nil
	}
	s := Status{Leadership: n.Leadership(), State: strings.ToLower(n.raft.State().String()), Servers: servers}
	mine := n.report()
	mine.Disk = n.Disk() // before format 9, reports omit it
	if s.Self {
		s.Reports = append(n.peers.reports(n.Elapsed(), n.Wall()), mine)
		return s
	}
	if p := n.freshest.Load(); p != nil {
		mine.OffsetMS = p.offset.Milliseconds() // from the leader's
		aged := (n.Elapsed() - p.begun).Milliseconds()
		for _, r := range p.reports {
			if r.Node != n.ID {
				r.AgeMS += aged
				s.Reports = append(s.Reports, r)
			}
		}
	}
	s.Reports = append(s.Reports, mine)
	return s
}
