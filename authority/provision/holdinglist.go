package provision

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A holdingList caches a node's instances, so that a pass reads only the keys that have changed.
type holdingList struct {
	node  lifecycle.NodeID
	view  *state.View
	items []holding // ordered by key and version
}

// update returns the node's instances in view. The caller must not modify the result.
func (l *holdingList) update(view *state.View, node lifecycle.NodeID) []holding {
	if l.node != node {
		*l = holdingList{node: node}
	}
	items, rest := make([]holding, 0, len(l.items)), l.items
	for _, name := range view.ChangedKeys(l.view) {
		at, _ := slices.BinarySearchFunc(rest, name, func(h holding, name lifecycle.KeyID) int { return cmp.Compare(h.i.Key, name) })
		items, rest = append(items, rest[:at]...), rest[at:]
		for len(rest) > 0 && rest[0].i.Key == name {
			rest = rest[1:]
		}
		k := view.Key(name)
		for _, v := range view.Versions(name) {
			if i := view.Instance(name, v.Number, node); i != nil {
				items = append(items, holding{i, v, k.ForVersion(v.Number)})
			}
		}
	}
	l.view, l.items = view, append(items, rest...)
	return l.items
}
