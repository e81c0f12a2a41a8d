package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// VoterChange is something that an operator does to one node, and that can affect the quorum.
type VoterChange int

// Voter changes.
const (
	DrainAndStop VoterChange = iota + 1
	Remove
	Promote
	Demote
)

// condition returns the clause with which a warning about the change begins.
func (c VoterChange) condition(node string) string {
	switch c {
	case DrainAndStop:
		return "while " + node + " is stopped"
	case Remove:
		return "with " + node + " removed"
	case Promote:
		return "with " + node + " as a voter"
	}
	return "without the vote of " + node
}

// Forecast says what a VoterChange means for the quorum.
type Forecast struct {
	LosesQuorum bool
	Warning     string // "" if a voter is spare, and the quorum depends on the same regions as before

	// Routine is set for a drain that keeps the quorum while all other voters work. Its Warning is
	// true of every maintenance.
	Routine bool
}

// Forecast compares the voters before and after a change to n. s.View must be the state before the
// change. It reads only s.View, s.Known, s.Self and s.Leader.
func (s Status) Forecast(change VoterChange, n *lifecycle.Node) Forecast {
	if n.Voter == (change == Promote) {
		return Forecast{} // the voters stay as they are
	}
	after := s.votersAfter(change, n)
	var text string
	switch {
	case after.spare() < 0:
		text = "the cluster has no quorum, which stops all changes and signing"
	case after.spare() == 0:
		text = "the quorum has no spare voter, so losing one more stops all changes"
	default:
		regions := s.regionNames()
		needed := after.dependsOn(regions)
		if len(regions) < 2 || len(needed) == 0 || slices.Equal(needed, s.voters().allCounting().dependsOn(regions)) {
			return Forecast{}
		}
		text = after.describeDependence(needed)
	}
	details := after.describeCount()
	absent, links := s.describeAbsent(after, change, n), after.describeBrokenLinks()
	if absent != "" {
		details += "; " + absent
	}
	if links != "" {
		details += "; " + links
	}
	return Forecast{
		LosesQuorum: after.spare() < 0,
		Warning:     fmt.Sprintf("%s, %s (%s)", change.condition(n.Name), text, details),
		Routine:     change == DrainAndStop && after.spare() >= 0 && absent == "" && links == "",
	}
}

// votersAfter returns the voters after a change to n.
func (s Status) votersAfter(change VoterChange, n *lifecycle.Node) voterSet {
	set := s.voters()
	switch change {
	case DrainAndStop:
		// Other drained voters are about to be stopped too, if they still run.
		for i, v := range set {
			if v.node.ID == n.ID || isDrained(v.node) {
				set[i].counts = false
			}
		}
	case Remove, Demote:
		set = set.filter(func(v voter) bool { return v.node.ID != n.ID })
	case Promote:
		// Known.Reachable lists only the present voters.
		set = append(set, s.voterOf(s.Topology(), n, s.Known.Outages(s.View)[n.ID] != Unreachable && !s.refusesToVote(n.ID)))
	}
	return set
}

func isDrained(n *lifecycle.Node) bool {
	return n.Status == lifecycle.Quarantined && n.DrainedUntil != 0
}

// describeAbsent says why voters do not count, except for the one that the operator is about to stop.
func (s Status) describeAbsent(set voterSet, change VoterChange, changed *lifecycle.Node) string {
	outages, running := s.Known.Outages(s.View), s.Topology().running
	var clauses []string
	for _, v := range set {
		switch n := v.node; {
		case v.counts:
		case change == DrainAndStop && n.ID == changed.ID:
		case outages[n.ID] == Unreachable && !running[n.ID]:
			clauses = append(clauses, n.Name+" is down")
		case isDrained(n):
			clauses = append(clauses, n.Name+" is drained")
		case outages[n.ID] == Unreachable, n.Voter && !s.countsForQuorum(n.ID):
			clauses = append(clauses, n.Name+" is cut off")
		default:
			clauses = append(clauses, n.Name+" does not vote at present")
		}
	}
	return strings.Join(clauses, ", ")
}
