package health

import (
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Network is what a node reports about its contact with the others. Its durations end when the
// status was collected.
type Network struct {
	Leader  lifecycle.NodeID // empty if it has none
	Term    uint64
	Serving time.Duration // how long it has served peers without a restart or a pause
	Links   []Link
}

// LinkState is the result of the latest request over a link.
type LinkState string

// Link states.
const (
	LinkUp      LinkState = "up"
	LinkTimeout LinkState = "timeout"
	LinkRefused LinkState = "refused"
	LinkFailed  LinkState = "failed"
)

// Link describes the requests from one node to a peer.
type Link struct {
	Peer      lifecycle.NodeID
	State     LinkState
	For       time.Duration // how long it has been up, or not up
	RoundTrip time.Duration
	// Checked is the age of the latest response if the link is up. Otherwise it is the time since
	// the last two failed requests began, or the only one.
	Checked   time.Duration
	Confirmed bool // two consecutive requests have failed
	Incoming  bool // the link is not up, but the peer's requests keep arriving
	Flaps     int  // recent recoveries, not counting the peer's restarts
}

const (
	// reportSkew covers the time that reports travel, when those of two nodes are compared.
	reportSkew = time.Second
	// stopTime is how long a stopping node may still call others after it has closed its port.
	stopTime = 15 * time.Second
	// justHeard is the age up to which a contact shows that a node is running.
	justHeard = 3 * time.Second
	// lastProbed replaces justHeard if the node that had the contact could not be asked to try again.
	lastProbed = 20 * time.Second
)

// Topology is what all available reports say about the network. It is the only place that decides
// which nodes are running, which links are broken, and who leads.
type Topology struct {
	leader  lifecycle.NodeID // empty if there is none, or only witness knows it
	witness *lifecycle.Node  // responds and has a working leader, which this node lacks; may be nil
	running map[lifecycle.NodeID]bool
	broken  map[direction]Link
}

type direction struct{ from, to lifecycle.NodeID }

// Topology combines the reports of all nodes.
func (s Status) Topology() Topology {
	t := Topology{running: map[lifecycle.NodeID]bool{}, broken: map[direction]Link{}}
	members := s.Members()
	for _, n := range members {
		t.running[n.ID] = s.hasReport(n.ID) || s.heardByOthers(n.ID)
	}
	for _, n := range members {
		for _, l := range s.linksOf(n.ID) {
			if t.running[l.Peer] && s.isBroken(n.ID, l) {
				t.broken[direction{n.ID, l.Peer}] = l
			}
		}
	}
	t.leader, t.witness = s.findLeader(members)
	return t
}

// Broken reports whether a node's requests to a running peer fail.
func (t Topology) Broken(from, to lifecycle.NodeID) bool {
	_, broken := t.broken[direction{from, to}]
	return broken
}

func (t Topology) separates(a, b lifecycle.NodeID) bool { return t.Broken(a, b) || t.Broken(b, a) }

// responds reports whether a node has responded to this one.
func (s Status) responds(id lifecycle.NodeID) bool {
	h, known := s.Known.Nodes[id]
	return known && h.State != unreachable && !h.Silent
}

// hasReport reports whether a node's report is current.
func (s Status) hasReport(id lifecycle.NodeID) bool {
	return s.responds(id) || s.Known.Nodes[id].Relayed
}

func (s Status) linksOf(id lifecycle.NodeID) []Link {
	if network := s.Known.Nodes[id].Network; network != nil {
		return network.Links
	}
	return nil
}

// Link returns the link that a node has reported to a peer, or the zero Link.
func (s Status) Link(from, to lifecycle.NodeID) Link {
	links := s.linksOf(from)
	if i := slices.IndexFunc(links, func(l Link) bool { return l.Peer == to }); i >= 0 {
		return links[i]
	}
	return Link{}
}

// downAt reports whether the link was already down at a contact with its peer that has the given
// age. An earlier contact proves nothing, because the peer may have stopped since.
func (l Link) downAt(age time.Duration) bool {
	switch l.State {
	case LinkTimeout:
		return l.For > age+reportSkew
	case LinkRefused, LinkFailed:
		return l.For > age+stopTime
	}
	return false
}

// lastContact returns how long ago any node heard a peer, if that was recent enough to show that
// it is running.
func (s Status) lastContact(id lifecycle.NodeID) (age time.Duration, ok bool) {
	var ages []time.Duration
	if age := s.Known.Nodes[id].SigningAge; age != nil && *age < justHeard {
		ages = append(ages, *age)
	}
	for other, h := range s.Known.Nodes {
		l := s.Link(other, id)
		recent := l.Checked < justHeard || (h.Relayed && l.Checked < lastProbed)
		if l.State == LinkUp && recent && !s.View.Node(other).Distrusted() {
			ages = append(ages, l.Checked)
		}
	}
	if len(ages) == 0 {
		return 0, false
	}
	return slices.Min(ages), true
}

// heardByOthers reports whether a node is running although its report is not available.
func (s Status) heardByOthers(id lifecycle.NodeID) bool {
	for other := range s.Known.Nodes {
		if s.Link(other, id).Incoming && !s.View.Node(other).Distrusted() {
			return true
		}
	}
	age, ok := s.lastContact(id)
	return ok && s.Link(s.Self, id).downAt(age)
}

// isBroken reports whether requests over a link failed while its peer was running.
func (s Status) isBroken(from lifecycle.NodeID, l Link) bool {
	// One failure is enough if this node would otherwise report the peer as unreachable.
	certain := l.Confirmed || (from == s.Self && !s.responds(l.Peer))
	if l.State == LinkUp || !certain {
		return false
	}
	if peer := s.Known.Nodes[l.Peer].Network; peer != nil {
		return peer.Serving > l.Checked+reportSkew || (peer.Serving == 0 && l.Incoming)
	}
	age, ok := s.lastContact(l.Peer)
	return l.Incoming || (ok && l.downAt(age)) || (from == s.Self && !s.hasReport(l.Peer))
}

// findLeader returns Topology.leader and Topology.witness.
func (s Status) findLeader(members []*lifecycle.Node) (leader lifecycle.NodeID, witness *lifecycle.Node) {
	var term uint64
	for _, n := range members {
		if r := s.Known.Nodes[n.ID].Network; r != nil && r.Leader == n.ID && r.Term >= term && !n.Distrusted() {
			leader, term = n.ID, r.Term
		}
	}
	if own := s.Known.Nodes[s.Self].Network; s.Leader != "" && (leader == "" || (own != nil && own.Term > term)) {
		return s.Leader, nil
	}
	if leader == s.Leader && leader != "" {
		return leader, nil
	}
	for _, n := range members {
		if n.ID == s.Self || !s.responds(n.ID) || n.Distrusted() {
			continue
		}
		h := s.Known.Nodes[n.ID]
		follows := leader != "" && h.Network != nil && h.Network.Leader == leader
		if !follows && !s.hasNewerLeader(h) {
			continue
		}
		if witness == nil || (h.LeaseUsable && !s.Known.Nodes[witness.ID].LeaseUsable) {
			witness = n
		}
	}
	if leader == "" && witness != nil {
		if r := s.Known.Nodes[witness.ID].Network; r != nil {
			leader = r.Leader
		}
	}
	return leader, witness
}

// hasNewerLeader reports whether a leader has confirmed another node's state just now, and long
// after this node's. When a leader fails, all nodes lose it at the same time.
func (s Status) hasNewerLeader(h NodeHealth) bool {
	if h.Staleness == nil || *h.Staleness >= justHeard || (h.Network != nil && h.Network.Leader == "") {
		return false
	}
	own := s.Known.Nodes[s.Self].Staleness
	return own == nil || *own > *h.Staleness+justHeard
}

// connectedNode returns another node that responds to this one and reaches the leader, or nil. There is
// no witness after a break in one direction, because this node still receives the leader's heartbeats.
func (s Status) connectedNode(t Topology) *lifecycle.Node {
	if t.witness != nil {
		return t.witness
	}
	for _, n := range s.Members() {
		network := s.Known.Nodes[n.ID].Network
		follows := network != nil && network.Leader == t.leader && !t.separates(n.ID, t.leader)
		if follows && n.ID != s.Self && s.responds(n.ID) && !t.Broken(s.Self, n.ID) && !n.Distrusted() {
			return n
		}
	}
	return nil
}

// hasLeader reports whether any node is known to have a leader.
func (t Topology) hasLeader() bool { return t.leader != "" || t.witness != nil }

// cutOff reports whether a broken link keeps the leader from replicating to a running node.
func (s Status) cutOff(t Topology, id lifecycle.NodeID) bool {
	network := s.Known.Nodes[id].Network
	lostLeader := network != nil && network.Leader != t.leader
	return t.Broken(t.leader, id) || (t.Broken(id, t.leader) && lostLeader)
}

// CutOffFromLeader reports whether a broken link separates a node from a running leader.
func (s Status) CutOffFromLeader(t Topology, id lifecycle.NodeID) bool {
	return t.running[t.leader] && s.cutOff(t, id)
}

// countsForQuorum reports whether a voter is in contact with the leader. If no leader is known to
// be running, it reports whether the voter responds to this node.
func (s Status) countsForQuorum(id lifecycle.NodeID) bool {
	if s.Known.Reachable == nil {
		return true
	}
	t := s.Topology()
	switch {
	case !t.running[t.leader]:
		return s.Known.Reachable[id]
	case s.cutOff(t, id):
		return false
	case t.leader == s.Self: // whatever others hear of the voter
		return s.Known.Reachable[id]
	case s.Known.Nodes[t.leader].Network == nil && s.Known.Nodes[id].LeaderLost:
		return false
	}
	return s.Known.Reachable[id] || (t.running[id] && !s.responds(id))
}
