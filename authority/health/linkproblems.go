package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	networkHint = "check the network between them: routes, firewall rules for the node port, and the MTU"
	sealHint    = "to stop a node from signing now, on it: chancery seal --local --reason TEXT"

	// minFlaps is the number of recent recoveries from which a link is reported as flapping.
	minFlaps = 3
)

// nodePair has the ends of a link, ordered by region and name.
type nodePair struct{ a, b *lifecycle.Node }

// pairsByRegion returns the pairs of members that match, grouped by the regions of their ends.
func (p *problems) pairsByRegion(match func(a, b lifecycle.NodeID) bool) (groups [][]nodePair) {
	members := p.Members()
	slices.SortStableFunc(members, func(a, b *lifecycle.Node) int { return cmp.Compare(a.Region, b.Region) })
	for i, a := range members {
		for _, b := range members[i+1:] {
			if !match(a.ID, b.ID) {
				continue
			}
			at := slices.IndexFunc(groups, func(g []nodePair) bool { return g[0].a.Region == a.Region && g[0].b.Region == b.Region })
			if at < 0 {
				groups = append(groups, []nodePair{{a, b}})
			} else {
				groups[at] = append(groups[at], nodePair{a, b})
			}
		}
	}
	return groups
}

// ends returns the distinct nodes on each side of the pairs.
func ends(pairs []nodePair) (left, right []*lifecycle.Node) {
	for _, pair := range pairs {
		if !slices.Contains(left, pair.a) {
			left = append(left, pair.a)
		}
		if !slices.Contains(right, pair.b) {
			right = append(right, pair.b)
		}
	}
	return left, right
}

func sortedNames(nodes []*lifecycle.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// located formats nodes of one region as "n1, n2 (us)".
func located(nodes ...*lifecycle.Node) string {
	text := strings.Join(sortedNames(nodes), ", ")
	if region := nodes[0].Region; region != "" {
		text += " (" + region + ")"
	}
	return text
}

// describeLinks returns the beginning of a sentence, such as "the link between n1 (us) and n2 (eu) is".
func describeLinks(pairs []nodePair) string {
	left, right := ends(pairs)
	switch len(pairs) {
	case 1:
		return "the link between " + located(left...) + " and " + located(right...) + " is"
	case len(left) * len(right):
		return "the links between " + located(left...) + " and " + located(right...) + " are"
	}
	var each []string
	for _, pair := range pairs {
		each = append(each, "between "+located(pair.a)+" and "+located(pair.b))
	}
	return "the links " + strings.Join(each, ", ") + " are"
}

func linkSubject(pairs []nodePair) string {
	left, right := ends(pairs)
	return strings.Join(sortedNames(slices.Concat(left, right)), ",")
}

// brokenLinks reports the links that are down between running nodes.
func (p *problems) brokenLinks() {
	t := p.topology()
	for _, pairs := range p.pairsByRegion(t.separates) {
		left, right := ends(pairs)
		message, hint := describeLinks(pairs)+" down", networkHint
		switch {
		case !slices.ContainsFunc(pairs, func(pair nodePair) bool { return !p.failsOneWay(t, pair.a.ID, pair.b.ID) }):
			message += " for connections from " + strings.Join(sortedNames(left), ", ")
		case !slices.ContainsFunc(pairs, func(pair nodePair) bool { return !p.failsOneWay(t, pair.b.ID, pair.a.ID) }):
			message += " for connections from " + strings.Join(sortedNames(right), ", ")
		}
		message += ", although the nodes are running"
		var cut []*lifecycle.Node
		for _, pair := range pairs {
			switch t.leader {
			case pair.a.ID:
				cut = append(cut, pair.b)
			case pair.b.ID:
				cut = append(cut, pair.a)
			}
		}
		if names := sortedNames(cut); len(names) > 0 {
			verb := "is"
			if len(names) > 1 {
				verb = "are"
			}
			message += fmt.Sprintf(": %s %s cut off from the leader %s", strings.Join(names, ", "), verb, p.View.Node(t.leader).Name)
		}
		if slices.ContainsFunc(cut, (*lifecycle.Node).Signs) {
			message += ", and cannot sign"
		}
		if slices.ContainsFunc(cut, func(n *lifecycle.Node) bool { return n.ID == p.Self }) {
			if other := p.connectedNode(t); other != nil {
				hint += "; until then, " + useNodeHint(other)
			}
		}
		p.add(warning, codeLinkDown, linkSubject(pairs), hint, "%s", message)
	}
}

// failsOneWay reports whether a link is broken while the opposite direction is known to work.
func (p *problems) failsOneWay(t Topology, from, to lifecycle.NodeID) bool {
	l, broken := t.broken[direction{from, to}]
	back := p.Link(to, from)
	return broken && (l.Incoming || (back.State == LinkUp && l.downAt(back.Checked)))
}

func useNodeHint(n *lifecycle.Node) string {
	return fmt.Sprintf("use %s: --addr %s", n.Name, n.Addrs.API)
}

// flappingLinks reports links that work now, but have failed repeatedly.
func (p *problems) flappingLinks() {
	t := p.topology()
	flaps := func(a, b lifecycle.NodeID) int { return max(p.Link(a, b).Flaps, p.Link(b, a).Flaps) }
	flapping := func(a, b lifecycle.NodeID) bool { return flaps(a, b) >= minFlaps && !t.separates(a, b) }
	for _, pairs := range p.pairsByRegion(flapping) {
		most := 0
		for _, pair := range pairs {
			most = max(most, flaps(pair.a.ID, pair.b.ID))
		}
		p.add(warning, codeLinkFlapping, linkSubject(pairs), "check the network between them for packet loss",
			"%s unstable, with %d outages in the last ten minutes", describeLinks(pairs), most)
	}
}

// lacksLeader reports whether other nodes have a leader and this one has none.
func (p *problems) lacksLeader(t Topology) bool { return p.Leader == "" && t.hasLeader() }

// leaderElsewhere reports that this node lacks the leader that others have, unless a broken link,
// entries_lost or disk_slow explains it.
func (p *problems) leaderElsewhere(t Topology) {
	self := p.Known.Nodes[p.Self]
	if t.separates(p.Self, t.leader) || self.Storage.Lost != nil || self.Disk.Failing {
		return
	}
	leader, hint := "the leader", "if it has just started, wait some seconds; otherwise check its log, and the network to the leader: routes, firewall rules for the node port, and the MTU"
	if n := p.View.Node(t.leader); n != nil {
		leader += " " + n.Name
	}
	if t.witness != nil {
		hint += "; until then, " + useNodeHint(t.witness)
	}
	p.add(warning, codeCutOff, p.SelfName, hint, "%s is cut off from %s", p.SelfName, leader)
}

// notCounted splits the voters that do not count for the quorum. Nothing is known about those that
// are silent, whereas a refused connection shows that a node is stopped.
func (p *problems) notCounted(t Topology) (running, silent, stopped []string) {
	for _, n := range p.Members() {
		switch state := p.Link(p.Self, n.ID).State; {
		case !n.Voter || p.countsForQuorum(n.ID):
		case t.running[n.ID] && p.Known.Nodes[p.Self].Network != nil:
			running = append(running, n.Name)
		case state == LinkTimeout || state == LinkFailed:
			silent = append(silent, n.Name)
		default:
			stopped = append(stopped, n.Name)
		}
	}
	return running, silent, stopped
}

// noQuorumHint offers a recovery only if no missing voter is known to be running.
func (p *problems) noQuorumHint(t Topology, q Quorum) string {
	running, silent, stopped := p.notCounted(t)
	if len(running) > 0 {
		hint := "repair the network to " + strings.Join(running, ", ") + ", which other nodes hear"
		if down := slices.Concat(stopped, silent); len(down) > 0 {
			hint += ", or start " + strings.Join(down, ", ")
		}
		return hint + "; " + sealHint
	}
	hint := fmt.Sprintf("start %d more of %s", q.Voters/2+1-q.Reachable, strings.Join(q.silent, ", "))
	if len(silent) > 0 {
		hint = fmt.Sprintf("check the network first: connections to %s time out or fail instead of being refused, so they may be running behind a partition; if they are stopped, %s",
			strings.Join(silent, ", "), hint)
	}
	where := p.SelfName
	if self := p.View.Node(p.Self); self != nil && !self.Voter {
		// A voter has the more complete log, and a read replica is the first to be cut off.
		i := slices.IndexFunc(p.Members(), func(n *lifecycle.Node) bool { return n.Voter && p.responds(n.ID) })
		if i >= 0 {
			where = p.Members()[i].Name
		} else if len(silent) > 0 {
			return hint + "; " + sealHint
		}
	}
	var others []string // a recovery keeps one node, so it also gives up those that run
	for _, n := range p.Members() {
		if n.Name != where {
			others = append(others, n.Name)
		}
	}
	recovery := fmt.Sprintf("if they are lost for good, stop every remaining node, and run on %s: chancery recover --gone %s --plan", where, strings.Join(others, ","))
	if len(silent) > 0 {
		recovery += ", but first make sure that they are stopped, or the cluster splits and both sides sign"
	}
	return hint + "; " + recovery + "; " + sealHint
}

// noSpareVoter reports that the missing voters leave no margin, unless link_down explains all of them.
func (p *problems) noSpareVoter(t Topology, q Quorum) {
	running, silent, stopped := p.notCounted(t)
	drained := func(name string) bool { return isDrained(p.View.NodeByName(name)) }
	var hints []string
	for _, name := range slices.Concat(stopped, silent) {
		if drained(name) {
			hints = append(hints, maintenanceHint(name))
		}
	}
	stopped, silent = slices.DeleteFunc(stopped, drained), slices.DeleteFunc(silent, drained)
	if len(stopped) > 0 {
		hints = append(hints, "start "+strings.Join(stopped, " or "))
	}
	if len(silent) > 0 {
		hints = append(hints, "check the network to "+strings.Join(silent, ", ")+", or start "+strings.Join(silent, " or "))
	}
	if len(hints) == 0 && len(t.broken) == 0 {
		hints = append(hints, "check the network between the leader and "+strings.Join(running, ", "))
	}
	if len(hints) > 0 {
		p.add(warning, codeNoSpareVoter, "", alternatives(hints...),
			"%d of %d voters answer and %d are needed: losing one more stops all changes", q.Reachable, q.Voters, q.Voters/2+1)
	}
}

// partitionHint returns the hint for a node that nobody hears, given the hint for a stopped one.
func (p *problems) partitionHint(n *lifecycle.Node, ifStopped string) string {
	switch t := p.topology(); {
	case p.Link(p.Self, n.ID).State != LinkTimeout:
		return ifStopped
	case t.witness != nil && p.Known.Nodes[t.witness.ID].Network == nil: // it cannot say whom it hears
		return fmt.Sprintf("it may be running behind a partition, because %s has a leader: chancery status --addr %s", t.witness.Name, t.witness.Addrs.API)
	}
	return "check the network first: connections time out instead of being refused, so it may be running behind a partition; if it is stopped, " + ifStopped
}

// topology caches Topology for the rules that run for each node.
func (p *problems) topology() Topology {
	if p.cachedTopology == nil {
		p.cachedTopology = new(p.Topology())
	}
	return *p.cachedTopology
}
