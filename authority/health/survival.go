package health

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// voter is a node with a vote.
type voter struct {
	name   string
	region string // "" if the node has none
	counts bool   // it helps to commit entries
}

// voterSet is a present or planned set of voters. Its methods are the only place that works out
// which failures the quorum survives.
type voterSet []voter

// voters returns the present voters, sorted by name.
func (s Status) voters() (set voterSet) {
	for _, n := range s.Members() {
		if n.Voter {
			set = append(set, voter{n.Name, n.Region, s.helpsToCommit(n.ID)})
		}
	}
	return set
}

// helpsToCommit is false for a voter that is down, and for one that responds but does not vote.
func (s Status) helpsToCommit(id lifecycle.NodeID) bool {
	h := s.Known.Nodes[id]
	return s.countsForQuorum(id) && h.Probation == "" && h.Storage.Lost == nil && h.State != nonvoter
}

func (set voterSet) filter(keep func(voter) bool) voterSet {
	return slices.DeleteFunc(slices.Clone(set), func(v voter) bool { return !keep(v) })
}

// in returns the voters that are known to be in a region, or with "" those without a region.
func (set voterSet) in(region string) voterSet {
	return set.filter(func(v voter) bool { return v.region == region })
}

func (set voterSet) names() (names []string) {
	for _, v := range set {
		names = append(names, v.name)
	}
	return names
}

func (set voterSet) counting() int { return len(set.filter(func(v voter) bool { return v.counts })) }

func (set voterSet) needed() int { return len(set)/2 + 1 }

// spare returns how many more voters can fail. It is negative if there is no quorum.
func (set voterSet) spare() int { return set.counting() - set.needed() }

// QuorumOutcome says whether a majority of the voters remains after a failure.
type QuorumOutcome string

// Quorum outcomes.
const (
	QuorumKept    QuorumOutcome = "kept"
	QuorumLost    QuorumOutcome = "lost"
	QuorumUnknown QuorumOutcome = "unknown" // it depends on where the voters without a region are
)

// afterLossOf says whether the quorum survives the loss of every node in a region.
func (set voterSet) afterLossOf(region string) QuorumOutcome {
	atRisk := set.filter(func(v voter) bool { return mayBeIn(v.region, region) })
	switch {
	case atRisk.counting() <= set.spare():
		return QuorumKept
	case set.in(region).counting() > set.spare():
		return QuorumLost
	}
	return QuorumUnknown
}

// mayBeIn reports whether a node with the given label may be in a region. A node without a label
// may be anywhere.
func mayBeIn(label, region string) bool { return label == "" || label == region }

// Quorum counts the voters. Removed nodes do not count.
type Quorum struct {
	Voters, Reachable, CanLose int
	silent, spare              []string // voters that do not respond, and members without a vote
	probation                  int      // voters that respond, but refuse to vote
}

// Quorum returns the voters as this node sees them.
func (s Status) Quorum() Quorum {
	set := s.voters()
	q := Quorum{Voters: len(set), CanLose: max(0, set.spare())}
	for _, n := range s.View.Nodes() {
		switch {
		case n.Status == lifecycle.Removed:
		case !n.Voter:
			if n.Status == lifecycle.Member {
				q.spare = append(q.spare, n.Name)
			}
		case !s.countsForQuorum(n.ID):
			q.silent = append(q.silent, n.Name)
		default:
			q.Reachable++
			if s.Known.Nodes[n.ID].Probation != "" {
				q.probation++
			}
		}
	}
	return q
}
