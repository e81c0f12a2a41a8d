package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// voter is a node with a vote.
type voter struct {
	node   *lifecycle.Node
	counts bool // it helps to commit entries

	separated []lifecycle.NodeID // the nodes to which its link is broken, in either direction
}

func (s Status) voterOf(t Topology, n *lifecycle.Node, counts bool) voter {
	v := voter{node: n, counts: counts}
	for _, other := range s.View.Nodes() {
		if t.separates(n.ID, other.ID) {
			v.separated = append(v.separated, other.ID)
		}
	}
	return v
}

func (v voter) isSeparatedFrom(other voter) bool { return slices.Contains(v.separated, other.node.ID) }

// voterSet is a present or planned set of voters. Its methods are the only place that works out
// which failures the quorum survives.
type voterSet []voter

// voters returns the present voters, sorted by name.
func (s Status) voters() (set voterSet) {
	t := s.Topology()
	for _, n := range s.Members() {
		if n.Voter {
			set = append(set, s.voterOf(t, n, s.helpsToCommit(n.ID)))
		}
	}
	return set
}

// helpsToCommit is false for a voter that is down, and for one that responds but does not vote.
func (s Status) helpsToCommit(id lifecycle.NodeID) bool {
	return s.countsForQuorum(id) && !s.refusesToVote(id) && s.Known.Nodes[id].State != nonvoter
}

func (s Status) refusesToVote(id lifecycle.NodeID) bool {
	h := s.Known.Nodes[id]
	return h.Probation != "" || h.Storage.Lost != nil
}

func (set voterSet) filter(keep func(voter) bool) voterSet {
	return slices.DeleteFunc(slices.Clone(set), func(v voter) bool { return !keep(v) })
}

// in returns the voters that are known to be in a region, or with "" those without a region.
func (set voterSet) in(region string) voterSet {
	return set.filter(func(v voter) bool { return v.node.Region == region })
}

func (set voterSet) names() (names []string) {
	for _, v := range set {
		names = append(names, v.node.Name)
	}
	return names
}

func (set voterSet) counting() int { return len(set.filter(func(v voter) bool { return v.counts })) }

func (set voterSet) needed() int { return len(set)/2 + 1 }

// votesWithinReach returns, for each counting voter, the number of votes that it could get as a
// leader, largest first. The numbers differ only if links between those voters are broken.
func (set voterSet) votesWithinReach() (votes []int) {
	for _, v := range set {
		if v.counts {
			votes = append(votes, set.counting()-set.filter(v.isSeparatedFrom).counting())
		}
	}
	slices.Sort(votes)
	slices.Reverse(votes)
	return votes
}

// canCollect reports whether some voter can get the given number of votes.
func (set voterSet) canCollect(needed int) bool {
	votes := set.votesWithinReach()
	return len(votes) > 0 && votes[0] >= needed
}

// spare returns how many more voters can fail, or -1 if there is no quorum. With broken links it is
// a lower bound: it assumes that the best connected voters fail, and that each costs the best
// remaining one a vote.
func (set voterSet) spare() int {
	spare := -1
	for failed, votes := range set.votesWithinReach() {
		if votes-failed >= set.needed() {
			spare = failed
		}
	}
	return spare
}

// describeBrokenLinks returns a clause about the broken links between counting voters, or "".
func (set voterSet) describeBrokenLinks() string {
	var pairs []string
	for i, v := range set {
		for _, other := range set[i+1:] {
			if v.counts && other.counts && v.isSeparatedFrom(other) {
				pairs = append(pairs, v.node.Name+" and "+other.node.Name)
			}
		}
	}
	if len(pairs) == 0 {
		return ""
	}
	return "the link is down between " + shortList(pairs)
}

// allCounting returns the set as it is without any outage or broken link.
func (set voterSet) allCounting() (healthy voterSet) {
	for _, v := range set {
		healthy = append(healthy, voter{node: v.node, counts: true})
	}
	return healthy
}

func (set voterSet) describeCount() string {
	return fmt.Sprintf("%d of %d voters available, %d needed", set.counting(), len(set), set.needed())
}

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
	certainSurvivors := set.filter(func(v voter) bool { return !mayBeIn(v.node.Region, region) })
	possibleSurvivors := set.filter(func(v voter) bool { return v.node.Region != region })
	switch {
	case certainSurvivors.canCollect(set.needed()):
		return QuorumKept
	case !possibleSurvivors.canCollect(set.needed()):
		return QuorumLost
	}
	return QuorumUnknown
}

// dependsOn returns the regions whose loss the quorum is not certain to survive.
func (set voterSet) dependsOn(regions []string) []string {
	return slices.DeleteFunc(slices.Clone(regions), func(region string) bool { return set.afterLossOf(region) == QuorumKept })
}

// describeDependence returns a clause about the regions that dependsOn has returned.
func (set voterSet) describeDependence(regions []string) string {
	var certain, possible []string
	for _, region := range regions {
		if set.afterLossOf(region) == QuorumLost {
			certain = append(certain, region)
		} else {
			possible = append(possible, region)
		}
	}
	var clauses []string
	if len(certain) > 0 {
		clauses = append(clauses, "losing "+strings.Join(certain, " or ")+" would cost the quorum")
	}
	if len(possible) > 0 {
		clauses = append(clauses, fmt.Sprintf("losing %s may cost the quorum, because no region is set for %s", strings.Join(possible, " or "), shortList(set.in("").names())))
	}
	return strings.Join(clauses, ", and ")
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
	for _, n := range s.Members() {
		switch {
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
