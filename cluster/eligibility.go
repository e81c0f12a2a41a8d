package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Raft follows any server that claims a new term, so each node decides for itself which servers
// are eligible to lead, and rejects the RPCs of all others. A node is eligible if it is a voter
// and not quarantined. A drain does not count as a quarantine. Quarantined voters remain eligible
// while the other voters are not a majority: then the cluster needs their logs to elect anyone.
//
// A node that is behind may not know that its leader has become eligible. It learns that from two
// voters that it considers eligible, or from the only other one.

// errIneligible rejects a Raft RPC from a member that may not lead.
var errIneligible = errors.New("not eligible to lead: as far as this node knows, it has no vote or is quarantined")

// witnessesNeeded is how many known voters must confirm that another node is eligible.
const witnessesNeeded = 2

// roster is the membership at one point of the log.
type roster map[lifecycle.NodeID]Seed

// index returns the log index of the last membership change in r, or 0 if it is unknown.
func (r roster) index() (index uint64) {
	for _, s := range r {
		index = max(index, s.Index)
	}
	return index
}

func (r roster) eligible(id lifecycle.NodeID) bool {
	s, ok := r[id]
	return ok && !s.Ineligible
}

// distrusted reports whether a node is quarantined other than by a drain.
func distrusted(row *lifecycle.Node) bool {
	return row != nil && row.Status == lifecycle.Quarantined && row.DrainedUntil == 0
}

// rosterOf returns the members among rows. A promotion reaches Raft's configuration before the
// node table, so a vote in either counts.
func rosterOf(rows []*lifecycle.Node, raftVoters []raft.ServerID) roster {
	votes := func(row *lifecycle.Node) bool {
		return row.Voter || slices.Contains(raftVoters, raft.ServerID(row.ServerID()))
	}
	var index uint64
	var voters, trusted int
	for _, row := range rows {
		index = max(index, row.Rev)
		if row.Status != lifecycle.Removed && votes(row) {
			voters++
			if !distrusted(row) {
				trusted++
			}
		}
	}
	r := roster{}
	for _, row := range rows {
		if row.Status != lifecycle.Removed {
			r[row.ID] = Seed{Incarnation: row.Incarnation, Address: row.Addrs.Node, Index: index,
				Ineligible: !votes(row) || distrusted(row) && 2*trusted > voters}
		}
	}
	return r
}

// eligibility holds what a node knows about eligible leaders beyond its own state. It is needed
// only until that state is fresh.
type eligibility struct {
	mu        sync.Mutex
	initial   roster                      // Config.Seeds; never modified
	confirmed map[lifecycle.NodeID]uint64 // the index that the node's witnesses had applied
}

func (e *eligibility) initialRoster() roster {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.initial
}

// confirmedSince reports whether witnesses that had applied index confirmed the node.
func (e *eligibility) confirmedSince(id lifecycle.NodeID, index uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	applied, ok := e.confirmed[id]
	return ok && applied >= index
}

func (e *eligibility) confirm(id lifecycle.NodeID, applied uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.confirmed == nil {
		e.confirmed = map[lifecycle.NodeID]uint64{}
	}
	e.confirmed[id] = applied
}

func (e *eligibility) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.initial, e.confirmed = nil, nil
}

// newestRoster returns the membership according to v. While the node replays the log, v describes
// a past cluster, and the seeds that it started with are newer.
func (n *Node) newestRoster(v *state.View) roster {
	if initial := n.eligibility.initialRoster(); v.Position().Index < initial.index() {
		return maps.Clone(initial)
	}
	var raftVoters []raft.ServerID
	if n.raftStarted.Load() {
		raftVoters = n.voterServers()
	}
	return rosterOf(v.Nodes(), raftVoters)
}

// leaderRoster is newestRoster with the seeds of an older release, which do not record roles. Until
// the state is fresh they all count as voters, or the node could never replay the log.
func (n *Node) leaderRoster(v *state.View) roster {
	r := n.newestRoster(v)
	if initial := n.eligibility.initialRoster(); initial.index() == 0 {
		index := r.index()
		for id, s := range initial {
			if row := v.Node(id); row == nil || row.Status != lifecycle.Removed && !distrusted(row) {
				s.Index = index
				r[id] = s
			}
		}
	}
	return r
}

// checkEligible returns an error unless a member may lead or stand for election.
func (n *Node) checkEligible(server raft.ServerID) error {
	id, v := nodeOf(server), n.View()
	row := v.Node(id)
	if row != nil && row.Voter && row.Status == lifecycle.Member && n.eligibility.initialRoster() == nil {
		return nil // nearly every RPC ends here
	}
	if r := n.leaderRoster(v); r.eligible(id) || n.eligibility.confirmedSince(id, r.index()) {
		return nil
	}
	err := fmt.Errorf("%w: node %s is %w", ErrSender, id.Short(), errIneligible)
	if v.Cluster() == nil {
		return fmt.Errorf("%w. If the voters that this node knew are gone, join it again: chancery node token --adopt NAME", err)
	}
	return err
}

// Members returns all members that this node knows, as seeds for a node without a state.
func (n *Node) Members() map[lifecycle.NodeID]Seed { return n.newestRoster(n.View()) }

// HandleMembers tells a node that is behind which members are eligible to lead. It sets only the
// fields that older releases accept.
func (n *Node) HandleMembers() map[lifecycle.NodeID]Seed {
	out := map[lifecycle.NodeID]Seed{}
	for id, s := range n.Members() {
		if !s.Ineligible {
			out[id] = Seed{Incarnation: s.Incarnation, Address: s.Address}
		}
	}
	return out
}

// testimony is a voter's list of eligible leaders.
type testimony struct {
	witness lifecycle.NodeID
	applied uint64 // the list is at least this recent
	members roster
}

// learnMembers asks the known voters who is eligible. Otherwise a node that was away while another
// one was promoted and elected would reject its leader forever.
func (n *Node) learnMembers(ctx context.Context) {
	known := n.leaderRoster(n.View())
	var witnesses []lifecycle.NodeID
	for id := range known {
		if id != n.ID && known.eligible(id) {
			witnesses = append(witnesses, id)
		}
	}
	needed := min(witnessesNeeded, len(witnesses))
	confirmations := map[raft.ServerID][]testimony{}
	for _, t := range n.collectTestimony(ctx, witnesses) {
		for id, s := range t.members {
			switch {
			case s.Ineligible || id == n.ID:
			case known.eligible(id): // its incarnation may be new; it must still prove its key
				if id == t.witness {
					n.peers.addSeeds(roster{id: s})
				}
			case t.applied >= known.index(): // an older witness may have missed a quarantine
				server := serverID(id, s.Incarnation)
				confirmations[server] = append(confirmations[server], t)
			}
		}
	}
	for server, by := range confirmations {
		id := nodeOf(server)
		if len(by) < needed {
			n.Logger.Warn("cannot follow a new voter: only one known voter confirms it", "voter", id.Short(), "confirmed_by", by[0].witness.Short(),
				"next", "if this node stays behind, make the confirming node the leader: chancery node transfer-leader NAME")
			continue
		}
		applied := by[0].applied
		for _, t := range by {
			applied = min(applied, t.applied)
		}
		n.peers.addSeeds(roster{id: by[0].members[id]})
		n.eligibility.confirm(id, applied)
	}
}

// collectTestimony queries the witnesses concurrently and omits those that do not respond.
func (n *Node) collectTestimony(ctx context.Context, witnesses []lifecycle.NodeID) (out []testimony) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.pace().round)
	defer cancel()
	var (
		wg sync.WaitGroup
		mu sync.Mutex // protects out
	)
	for _, id := range witnesses {
		wg.Go(func() {
			report, err := n.askReport(ctx, id)
			if err != nil {
				return
			}
			members, err := n.Peers.Members(ctx, id)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out = append(out, testimony{witness: id, applied: report.Index, members: members})
		})
	}
	wg.Wait()
	return out
}
