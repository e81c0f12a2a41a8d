package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Raft follows any server that claims a new term, so each node decides for itself which servers
// are eligible to lead, and rejects the RPCs of all others. A node is eligible if it is a voter
// and not quarantined. A drain does not count as a quarantine. Quarantined voters remain eligible
// while the other voters are not a majority: then the cluster needs their logs to elect anyone.
//
// The same holds while too few of the other voters are up, because a quarantined voter may have the
// only available copy of a committed entry. A voter that has been stalled like that for stallTimeouts
// accepts a quarantined leader until it has caught up. That leader proposes nothing and resigns.
//
// A node that is behind may not know that its leader has become eligible. It learns that from two
// voters that it considers eligible, or from the only other one. If a single voter confirms it, the
// node asks the leader to transfer leadership to that voter.

// errIneligible rejects a Raft RPC from a member that may not lead.
var errIneligible = errors.New("not eligible to lead: as far as this node knows, it has no vote or is quarantined")

// stallTimeouts is how many Raft timeouts a voter waits before it accepts a quarantined leader. It
// leaves time for several elections, which the voter wins if its own log is long enough.
const stallTimeouts = 10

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
			if !row.Distrusted() {
				trusted++
			}
		}
	}
	r := roster{}
	for _, row := range rows {
		if row.Status != lifecycle.Removed {
			r[row.ID] = Seed{Incarnation: row.Incarnation, Address: row.Addrs.Node, Index: index,
				Ineligible: !votes(row) || row.Distrusted() && 2*trusted > voters}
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
	addresses map[lifecycle.NodeID]string // of unconfirmed voters, for outgoing requests only
	stalledAt time.Duration               // Elapsed time since which the node is stalled; 0 if it is not
}

func (e *eligibility) setStalled(stalled bool, now time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !stalled {
		e.stalledAt = 0
	} else if e.stalledAt == 0 {
		e.stalledAt = now
	}
}

func (e *eligibility) stalledFor(now time.Duration) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stalledAt == 0 {
		return 0
	}
	return now - e.stalledAt
}

func (e *eligibility) address(id lifecycle.NodeID) (string, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	address, ok := e.addresses[id]
	return address, ok
}

func (e *eligibility) setAddresses(addresses map[lifecycle.NodeID]string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addresses = addresses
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
	e.initial, e.confirmed, e.addresses, e.stalledAt = nil, nil, nil, 0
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
			if row := v.Node(id); row == nil || row.Status != lifecycle.Removed && !row.Distrusted() {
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
	if r := n.leaderRoster(v); r.eligible(id) || n.eligibility.confirmedSince(id, r.index()) || n.acceptedByOperator(id) || n.needsLogOf(server) {
		return nil
	}
	return fmt.Errorf("%w: node %s is %w. If this node is out of date and stays so, and you trust that node, start this one once with: chancery server --accept-leader %s",
		ErrSender, id.Short(), errIneligible, id)
}

// isStalled reports whether this voter has no eligible leader, and reaches too few eligible voters to
// elect one. witnesses are the eligible nodes that responded.
func (n *Node) isStalled(known roster, witnesses []testimony) bool {
	if !n.hasVote() || known.eligible(n.Leadership().Leader) {
		return false
	}
	voters, available := n.voters(), 0
	if known.eligible(n.ID) && n.votes() {
		available++
	}
	for _, t := range witnesses {
		if t.votes && slices.Contains(voters, t.witness) && !n.neitherVotesNorLeads(known, t) {
			available++
		}
	}
	return 2*available <= len(voters)
}

// neitherVotesNorLeads reports whether a witness denies this node its vote, and cannot lead in its
// place. That happens if it was demoted while this node was away: it has the longer log, but does
// not campaign.
//
// A witness also omits itself from its list if it has missed its own promotion or release. So the
// omission counts only if the node table lists it as a voter, and it has applied every change in known.
func (n *Node) neitherVotesNorLeads(known roster, t testimony) bool {
	row := n.View().Node(t.witness)
	cannotLead := row != nil && row.Voter && t.applied >= known.index() && !t.members.eligible(t.witness)
	return cannotLead && n.transport.deniedPreVote(t.witness)
}

// needsLogOf reports whether server is another voter, and this node has been stalled for so long that it
// accepts that voter despite a quarantine.
func (n *Node) needsLogOf(server raft.ServerID) bool {
	return n.eligibility.stalledFor(n.Elapsed()) >= stallTimeouts*n.RaftTimeout && server != n.serverID && slices.Contains(n.voterServers(), server)
}

// acceptedByOperator reports whether Config.AcceptLeader applies to a node.
func (n *Node) acceptedByOperator(id lifecycle.NodeID) bool {
	return id == n.AcceptLeader && n.freshest.Load() == nil
}

// Members returns all members that this node knows, as seeds for a node without a state.
func (n *Node) Members() map[lifecycle.NodeID]Seed { return n.newestRoster(n.View()) }
