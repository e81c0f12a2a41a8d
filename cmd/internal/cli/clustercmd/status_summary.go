package clustercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// statusSummary is the status in the text format.
func statusSummary(st *wire.Status) *output.Summary {
	sum := &output.Summary{Table: nodeTable(st.Nodes)}
	switch code, _ := statusVerdict(st); code {
	case checkFine:
		sum.Status, sum.Sentence = output.Done, "Cluster "+st.Cluster+" is healthy."
	case checkWarning:
		sum.Status, sum.Sentence = output.Warning, "Cluster "+st.Cluster+" has "+output.Count(len(st.Problems), "problem")+"."
	default:
		sum.Status, sum.Sentence = output.Failed, "Cluster "+st.Cluster+" has "+output.Count(len(st.Problems), "problem")+"."
	}
	if len(st.Problems) == 0 && len(st.Warnings) > 0 {
		sum.Status, sum.Sentence = output.Info, "Cluster "+st.Cluster+" has no problem that you can see."
	}
	sum.AddSentence(redundancySentence(st))
	if sentence := regionSentence(st); sentence != "" {
		sum.AddSentence(sentence)
	}
	addProblems(sum, st.Problems, func(p wire.Problem) string { return p.Group })
	addProblems(sum, st.Notices, func(p wire.Problem) string { return p.Code })
	for _, f := range st.OpenFences {
		sum.Warn("Not every node has confirmed a change: " + fenceText(&f))
	}
	if st.Freshness == wire.Stale {
		sum.Warn(fmt.Sprintf("This is what %s knew at %s, and may be out of date.", st.AnsweredBy, output.Time(st.AsOf)))
	}
	if n := st.OpenProposals; n > 0 {
		sum.Note(output.Count(n, "proposal") + output.Plural(n, " is", " are") + " waiting for approval: chancery proposal list")
	}
	var raise strings.Builder
	writeFormatRaise(&raise, st)
	for line := range strings.Lines(raise.String()) {
		sum.Warn(strings.TrimSpace(line))
	}
	return sum
}

func redundancySentence(st *wire.Status) string {
	noun := "node"
	if st.Quorum.Voters != len(st.Nodes) || slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return !isSigner(&n) }) {
		noun = "voter"
	}
	all := output.Count(st.Quorum.Voters, noun)
	canLose, reason := st.Quorum.CanLose, ""
	if r := st.Redundancy; r != nil && r.Why != "" {
		canLose, reason = r.CanLose, ": "+r.Why
	}
	switch {
	case 2*st.Quorum.Reachable <= st.Quorum.Voters:
		return fmt.Sprintf("Only %d of its %s %s.", st.Quorum.Reachable, all, output.Plural(st.Quorum.Reachable, "responds", "respond"))
	case st.Leader == "":
		return "Node " + st.AnsweredBy + " has no leader."
	case canLose > 0 && st.Quorum.Reachable == st.Quorum.Voters:
		return fmt.Sprintf("It can lose %d of its %s%s.", canLose, all, reason)
	case canLose > 0:
		return fmt.Sprintf("It can lose %s%s.", output.Count(canLose, "more "+noun), reason)
	case st.Quorum.Reachable == st.Quorum.Voters:
		return fmt.Sprintf("It cannot afford to lose a %s%s.", noun, reason)
	}
	return fmt.Sprintf("It cannot afford to lose another %s%s.", noun, reason)
}

// regionSentence says which regions the cluster can lose. It is empty for a cluster in one region, and
// for one that has no quorum or no leader already.
func regionSentence(st *wire.Status) string {
	if len(st.Regions) < 2 || st.Leader == "" || 2*st.Quorum.Reachable <= st.Quorum.Voters {
		return ""
	}
	var lost, unknown, withKeys []string
	for _, r := range st.Regions {
		switch {
		case r.QuorumAfterLoss == wire.QuorumLost:
			lost = append(lost, r.Region)
		case r.QuorumAfterLoss != wire.QuorumKept:
			unknown = append(unknown, r.Region)
		case r.OnlyCopies != "":
			withKeys = append(withKeys, r.Region)
		}
	}
	switch {
	case len(lost) > 0 && len(unknown) > 0:
		return "Its quorum depends on " + output.List(lost) + ", and may depend on " + output.List(unknown) + "."
	case len(lost) > 0:
		return "Its quorum depends on " + output.List(lost) + "."
	case len(unknown) > 0:
		return "Its quorum may depend on " + output.List(unknown) + "."
	case slices.ContainsFunc(st.Problems, func(p wire.Problem) bool { return p.Severity == wire.Critical }):
		return "" // something does not work even now
	case len(withKeys) > 0:
		return "Its quorum survives the loss of any one region, but some keys depend on " + output.List(withKeys) + "."
	case st.Redundancy != nil && st.Redundancy.CanLose == 0:
		return "" // for example, a key has no signer in any region
	}
	return "It survives the loss of any one region."
}

// maxSubjects is the number of similar problems whose subjects a message lists.
const maxSubjects = 5

// addProblems adds one message for all problems of the same severity and group. A problem whose group
// is empty gets its own message.
func addProblems(sum *output.Summary, problems []wire.Problem, groupOf func(wire.Problem) string) {
	var groups [][]wire.Problem
	for _, p := range problems {
		i := slices.IndexFunc(groups, func(g []wire.Problem) bool {
			return groupOf(p) != "" && groupOf(g[0]) == groupOf(p) && g[0].Severity == p.Severity
		})
		if i < 0 {
			groups = append(groups, []wire.Problem{p})
		} else {
			groups[i] = append(groups[i], p)
		}
	}
	for _, group := range groups {
		sum.Messages = append(sum.Messages, problemMessage(group))
	}
}

func problemMessage(group []wire.Problem) output.Message {
	first := group[0]
	m := output.Message{Status: output.Warning, Text: first.Message + " [" + first.Code + "]"}
	if first.Severity == wire.Critical {
		m.Status = output.Failed
	}
	if first.Hint != "" {
		m.Details = append(m.Details, "Next: "+first.Hint)
	}
	if first.Link != "" {
		m.Details = append(m.Details, "See: "+first.Link)
	}
	var subjects []string
	for _, p := range group[1:] {
		if !slices.Contains(subjects, p.Subject) {
			subjects = append(subjects, p.Subject)
		}
	}
	if more := len(subjects) - maxSubjects; more > 0 {
		subjects = append(subjects[:maxSubjects], fmt.Sprintf("%d more", more))
	}
	otherHint := func(p wire.Problem) bool { return genericHint(p) != genericHint(first) }
	switch {
	case len(subjects) == 0:
	case slices.ContainsFunc(group, otherHint):
		m.Details = append(m.Details, "Also affects "+output.List(subjects)+", but the next steps differ: chancery status -o wide")
	default:
		m.Details = append(m.Details, "Similar for "+output.List(subjects)+": chancery status -o wide")
	}
	return m
}

// genericHint returns a problem's hint without the name of its subject.
func genericHint(p wire.Problem) string {
	if p.Subject == "" {
		return p.Hint
	}
	words := strings.Fields(p.Hint)
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return strings.TrimRight(word, ",:;") == p.Subject }), " ")
}

// nodeTable has the optional columns only if they have something to show.
func nodeTable(nodes []wire.NodeStatus) *output.View {
	var versions []string
	for _, n := range nodes {
		if n.Version != "" && !slices.Contains(versions, n.Version) {
			versions = append(versions, n.Version)
		}
	}
	columns := []struct {
		heading string
		shown   bool
		cell    func(n *wire.NodeStatus) string
	}{
		{"NODE", true, func(n *wire.NodeStatus) string { return n.Node }},
		{"REGION", slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool { return n.Region != "" }),
			func(n *wire.NodeStatus) string { return output.OrDash(n.Region) }},
		{"ROLE", true, roleCell},
		{"CANNOT REACH", slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool { return len(brokenLinks(&n)) > 0 }),
			func(n *wire.NodeStatus) string { return output.OrDash(strings.Join(brokenLinks(n), ", ")) }},
		{"SIGNING", true, signingCell},
		{"KEY STORE", true, keystoreCell},
		{"DISK FULL IN", slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool { return n.DiskFullInMS != nil }),
			func(n *wire.NodeStatus) string { return formatDays(n.DiskFullInMS) }},
		{"VERSION", len(versions) > 1, func(n *wire.NodeStatus) string { return output.OrDash(n.Version) }},
	}
	v := &output.View{Rows: make([][]string, len(nodes))}
	for _, c := range columns {
		if !c.shown {
			continue
		}
		v.Header = append(v.Header, c.heading)
		for i := range nodes {
			v.Rows[i] = append(v.Rows[i], c.cell(&nodes[i]))
		}
	}
	return v
}

const unreachableState = "unreachable"

// hasNoReport is false for an unreachable node whose report came through another node.
func hasNoReport(n *wire.NodeStatus) bool { return n.State == unreachableState && len(n.Links) == 0 }

// brokenLinks returns the running nodes that a node cannot reach.
func brokenLinks(n *wire.NodeStatus) (peers []string) {
	for _, l := range n.Links {
		if l.Broken {
			peers = append(peers, l.Peer)
		}
	}
	return peers
}

func isSigner(n *wire.NodeStatus) bool { return slices.Contains(n.Roles, "signer") }

// roleCell prefers the node's own report, so that the table is the same on both sides of a broken link.
func roleCell(n *wire.NodeStatus) string {
	role, voter := n.State, slices.Contains(n.Roles, "voter")
	switch {
	case n.CutOff:
		role = "cut off"
	case len(n.Links) == 0:
	case n.Leader == n.Node:
		role = "leader"
	case n.State == unreachableState && voter:
		role = "follower"
	case n.State == unreachableState:
		role = "nonvoter"
	}
	switch {
	case voter:
		return role
	case !isSigner(n) && (role == "nonvoter" || role == "follower"):
		return "read replica"
	}
	return role + " (no vote)"
}

func signingCell(n *wire.NodeStatus) string {
	switch {
	case !isSigner(n):
		return "-"
	case hasNoReport(n):
		return "unknown"
	case !n.Lease.Usable && n.CutOff:
		return "no: cut off"
	case !n.Lease.Usable && n.Leader == "" && len(n.Links) > 0: // a node reports its leader with its links
		return "no: no leader"
	case !n.Lease.Usable:
		return strings.TrimSuffix("no: "+string(n.Lease.Why), ": ")
	case n.UnusableKeys > 0:
		return "not with " + output.Count(n.UnusableKeys, "key")
	}
	return "yes"
}

func keystoreCell(n *wire.NodeStatus) string {
	if hasNoReport(n) {
		return "unknown" // the node reported its key store before it became unreachable
	}
	if k := &n.Keystore; k.Driver == "" || !k.OK || k.Failing || k.Missing+k.Orphans > 0 {
		return keystoreText(k)
	}
	if n.Keystore.Slow {
		return "slow (" + millis(n.Keystore.SignMS) + ")"
	}
	return "ok"
}
