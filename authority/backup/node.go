package backup

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func isCompromisedNode(w Withdrawal) bool {
	return w.Record.Kind == lifecycle.NodeRemoved && w.Record.Reason.IsCompromise()
}

// withoutCompromisedLifts drops the releases and resumptions that a compromised node reports. The
// older state still trusts that node, which could otherwise cancel what the others report.
func withoutCompromisedLifts(all []Withdrawal) []Withdrawal {
	all = slices.Clone(all)
	compromised := map[lifecycle.NodeID]bool{}
	for _, w := range all {
		if isCompromisedNode(w) {
			compromised[w.Record.Node] = true
		}
	}
	return slices.DeleteFunc(all, func(w Withdrawal) bool { return w.Record.Kind.Lifts() && compromised[w.Signer] })
}

// removalCommand returns the command that completes the removal of a node, or "" if r is no removal
// or nothing is missing. A record from before format 6 has no reason and may be a compromise.
func (p *planner) removalCommand(r *lifecycle.Withdrawal) string {
	v := p.trial.View()
	n := v.Node(r.Node)
	if r.Kind != lifecycle.NodeRemoved || n == nil || n.Compromised || n.ID == p.head.Node {
		return ""
	}
	name := n.Name
	if v.NodeByName(name).ID != n.ID { // a newer node has its name
		name = string(n.ID)
	}
	switch {
	case r.Reason != lifecycle.CessationOfOperation:
		return "node remove " + name + " --compromised"
	case n.Status != lifecycle.Removed:
		return "node remove " + name
	}
	return ""
}

// removalCaveat explains why removalCommand is needed.
func (p *planner) removalCaveat(r *lifecycle.Withdrawal) string {
	const unknown = "the evidence does not record whether the node was compromised; if it was not, "
	switch removed := p.trial.View().Node(r.Node).Status == lifecycle.Removed; {
	case r.Reason != "":
		return "only a recovery can reapply the removal"
	case removed:
		return unknown + "do nothing"
	}
	return unknown + "omit --compromised"
}
