package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// removeCompromised removes a node and marks it as compromised, which takes its CA out of the
// bundle. A node that was removed earlier is only marked.
func (x *tx) removeCompromised(c *command.SetNodeStatus) Outcome {
	if format := x.Cluster().Format; format < command.Format5 {
		return refuse(FormatTooLow, c.ID.Short(), "marking a node as compromised needs format %d, and the cluster is at %d", command.Format5, format)
	}
	switch old := x.Node(c.ID); {
	case old == nil || old.Status != lifecycle.Removed:
		removal := *c
		removal.Compromised = false
		if o := x.setNodeStatus(&removal); !o.OK() {
			return o
		}
	case old.Compromised:
		return refuse(IllegalTransition, old.Name, "the node is already marked as compromised")
	}
	n := *x.Node(c.ID)
	n.Compromised = true
	x.putNode(n)
	x.record(Leaf{Kind: EventNodeCompromised, Node: n.ID, Reason: c.Reason, Detail: n.Name})
	return Outcome{Subject: n.Name}
}
