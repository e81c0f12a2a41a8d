package state

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/tree"
)

// ChangedKeys returns the sorted names of the keys whose rows, versions or instances may differ in old.
// It takes time in proportion to the changes. If old is nil, it returns all keys.
func (v *View) ChangedKeys(old *View) []lifecycle.KeyID {
	var names []lifecycle.KeyID
	add := func(rowKey string) {
		name, _, _ := strings.Cut(rowKey, "\x00")
		names = append(names, lifecycle.KeyID(name))
	}
	for _, table := range []Table{TableKeys, TableVersions, TableInstances} {
		var before tree.Tree[any]
		if old != nil {
			before = old.hot.table(table)
		}
		after := v.hot.table(table)
		after.AscendUnshared(before, add)
		before.AscendUnshared(after, add)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
