package transport

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// Event converts a leaf of the lifecycle log to its JSON form, for the API and for webhooks.
func Event(v *state.View, l *state.Leaf) wire.Event {
	e := event(v.Position().Epoch, l, func(id lifecycle.NodeID) string { return NodeName(v, id) })
	e.Link = eventLink(v, l)
	return e
}

// OfflineEvent is like Event without a state: the event has no link, and identifies nodes by ID.
func OfflineEvent(epoch uint64, l *state.Leaf) wire.Event {
	return event(epoch, l, func(id lifecycle.NodeID) string { return string(id) })
}

func event(epoch uint64, l *state.Leaf, nodeName func(lifecycle.NodeID) string) wire.Event {
	e := wire.Event{ID: wire.EventID(epoch, l.Index), At: wire.Time(l.At), Kind: l.Kind, Key: wire.Text(l.Key), Version: wire.Number(l.Version),
		KID: wire.Text(l.KID), Actor: l.Actor, PersonID: l.Person, RequestID: wire.Text(l.RequestID), Before: wire.Text(l.Before), After: wire.Text(l.After),
		Reason: wire.Text(l.Reason), Consumer: wire.Text(l.Consumer), Proposal: wire.Text(l.Proposal), Detail: l.Detail, Data: eventData(l, nodeName), Index: l.Index}
	if len(l.Serials) == 1 && l.Count <= 1 {
		e.Serial = wire.Text(l.Serials[0].String())
	}
	if len(l.Untracked) == 1 {
		e.Serial = wire.Text(l.Untracked[0])
	}
	if l.Node != "" {
		e.Node = wire.Text(nodeName(l.Node))
	}
	return e
}

// NodeName returns a node's name, or the beginning of its id if the node is unknown.
func NodeName(v *state.View, id lifecycle.NodeID) string {
	if id == "" {
		return ""
	}
	if n := v.Node(id); n != nil {
		return n.Name
	}
	return id.Short()
}

// eventData returns the additional data of a fence's event: the entry that opened the fence,
// and how the right ended on each node.
func eventData(l *state.Leaf, nodeName func(lifecycle.NodeID) string) map[string]any {
	data := map[string]any{}
	if len(l.Serials) > 0 {
		serials := make([]string, len(l.Serials))
		for i, s := range l.Serials {
			serials[i] = s.String()
		}
		data["serials"] = serials
	}
	if len(l.Untracked) > 0 {
		data["serials"] = l.Untracked
	}
	if l.Fence == 0 {
		return data
	}
	data["fence"] = l.Fence
	if len(l.Nodes) > 0 {
		nodes := make([]wire.FencedNode, 0, len(l.Nodes))
		for _, n := range l.Nodes {
			nodes = append(nodes, wire.FencedNode{Node: nodeName(n.Node), Outcome: string(n.Outcome), At: wire.Time(n.At)})
		}
		slices.SortFunc(nodes, func(a, b wire.FencedNode) int { return strings.Compare(a.Node, b.Node) })
		data["nodes"] = nodes
	}
	return data
}
