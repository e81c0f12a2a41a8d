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
}

// voterSet is a present or planned set of voters. Its methods are the only place that works out
// which failures the quorum survives.
type voterSet []voter

// voters returns the present voters, sorted by name.
func (s Status) voters() (set voterSet) {
	for _, n := range s.Members() {
		if n.Voter {
			set = append(set, voter{n, s.helpsToCommit(n.ID)})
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

// spare returns how many more voters can fail. It is negative if there is no quorum.
func (set voterSet) spare() int { return set.counting() - set.needed() }

// allCounting returns the set as it is without any outage.
func (set voterSet) allCounting() (healthy voterSet) {
	for _, v := range set {
		healthy = append(healthy, voter{v.node, true})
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
	atRisk := set.filter(func(v voter) bool { return mayBeIn(v.node.Region, region) })
	switch {
	case atRisk.counting() <= set.spare():
		return QuorumKept
	case set.in(region).counting() > set.spare():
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
