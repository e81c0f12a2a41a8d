package api

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// quorum counts the voters and reports what the loss of some of them means. Removed nodes do
// not count.
func (p *problems) quorum(leader lifecycle.NodeID) {
	q := &p.status.Quorum
	var silent, spare []string
	idle := 0 // voters that respond but cannot help to commit
	for _, n := range p.snap.Nodes() {
		switch {
		case n.Status == lifecycle.Removed:
		case !n.Voter && n.Status == lifecycle.Member:
			spare = append(spare, n.Name)
		case n.Voter:
			q.Voters++
			if p.known.Reachable == nil || p.known.Reachable[n.ID] {
				q.Reachable++
				if h := p.known.Nodes[n.ID]; h.Probation != "" || h.Storage.Lost != nil {
					idle++
				}
			} else {
				silent = append(silent, n.Name)
			}
		}
	}
	need := q.Voters/2 + 1
	q.CanLose = max(0, q.Reachable-idle-need)
	switch {
	case leader == "" && q.Reachable >= need && p.known.Nodes[p.Service.Ledger().NodeID()].Storage.Lost != nil:
		// This node ignores the leader, which may still accept changes. entries_lost reports the cause.
	case q.Reachable < need:
		code := "no_quorum"
		if leader == "" {
			code = "no_leader"
		}
		p.add(wire.Critical, code, "", fmt.Sprintf("start %d more of %s; if they are lost for good, on this node: chancery recover --gone %s --plan; to stop a node from signing now, on it: chancery seal --local --reason TEXT",
			need-q.Reachable, strings.Join(silent, ", "), strings.Join(silent, ",")),
			"%d of %d voters answer and %d are needed: nothing can be changed, and %s", q.Reachable, q.Voters, need, p.stillSigning())
	case leader == "":
		p.add(wire.Critical, "no_leader", "", "an election takes some seconds: chancery status --watch; to stop a node from signing now, on it: chancery seal --local --reason TEXT",
			"%s knows of no leader: nothing can be changed, and %s", p.Node, p.stillSigning())
	case q.Voters > 1 && q.CanLose == 0 && len(silent) > 0:
		p.add(wire.Warning, "no_spare_voter", "", "start "+strings.Join(silent, " or "), "%d of %d voters answer and %d are needed: losing one more stops all changes", q.Reachable, q.Voters, need)
	case q.Voters == 1 && len(spare) > 0 && p.snap.Cluster().Recovery != nil:
		p.add(wire.Warning, "no_spare_voter", "", "chancery node promote "+spare[0], "since the recovery one node has a vote: its loss would stop all changes")
	case q.Voters == 2:
		hint := "add a third node: chancery node token --print-command, and then chancery node promote NAME"
		if len(spare) > 0 {
			hint = "chancery node promote " + spare[0]
		}
		p.add(wire.Warning, "no_spare_voter", "", hint, "the cluster has 2 voters and needs both: losing one stops all changes")
	}
}

// stillSigning names the nodes that may sign without a leader until their leases end.
func (p *problems) stillSigning() string {
	var names []string
	for _, n := range p.status.Nodes {
		if n.Lease.Usable {
			names = append(names, n.Node)
		}
	}
	switch len(names) {
	case 0:
		return "no node signs"
	case 1:
		return names[0] + " signs until its lease ends"
	}
	return strings.Join(names, ", ") + " sign until their leases end"
}
