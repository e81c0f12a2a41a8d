package api

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxOwned is how many keys or consumers of one owner a warning lists.
const maxOwned = 20

func listOwned(names []string) string {
	list := strings.Join(names[:min(len(names), maxOwned)], ", ")
	if len(names) > maxOwned {
		list += fmt.Sprintf(" and %d more", len(names)-maxOwned)
	}
	return list
}

// keysByOwner returns the names of the keys that the caller may read.
func (c *call) keysByOwner(v *state.View) map[string][]string {
	caller := v.Principal(c.caller.Principal)
	owned := map[string][]string{}
	v.EachKey("", func(k *lifecycle.Key) bool {
		if access.Decide(caller, permission.KeyRead, k.ID).Allowed {
			owned[k.Owner] = append(owned[k.Owner], string(k.ID))
		}
		return true
	})
	return owned
}

// consumersByOwner returns the names of the consumers that the caller may list, except retired ones.
func (c *call) consumersByOwner(v *state.View) map[string][]string {
	scope := newReadScope(v, v.Principal(c.caller.Principal))
	owned := map[string][]string{}
	for _, con := range v.Consumers() {
		if con.RetiredAt == 0 && scope.consumer(con) != nil {
			owned[con.Owner] = append(owned[con.Owner], con.Name)
		}
	}
	return owned
}

// describeOwnedKeys lists the readable keys that a revoked principal may own.
func (c *call) describeOwnedKeys(op *wire.Operation, v *state.View, principal string) {
	owned, name := c.keysByOwner(v), report.SpellingOf(principal)
	for _, owner := range slices.Sorted(maps.Keys(owned)) {
		if name.Resembles(report.SpellingOf(owner)) {
			op.Warnings = append(op.Warnings, fmt.Sprintf("%s still owns these keys: %s; to hand them over: chancery key reassign --from %s --to OWNER",
				owner, listOwned(owned[owner]), shell.Quote(owner)))
		}
	}
}

// missedOwnerWarnings returns a warning for each owner of a readable key or consumer that a changed
// filter omits, although the filter has a similar one.
func (c *call) missedOwnerWarnings(v *state.View, next lifecycle.Settings) (warnings []string) {
	changed := slices.DeleteFunc(slices.Clone(next.Webhooks), func(w lifecycle.Webhook) bool {
		old := v.Cluster().Settings.Webhook(w.Name)
		return w.Owners == nil || (old != nil && slices.Equal(old.Owners, w.Owners))
	})
	if len(changed) == 0 {
		return nil
	}
	keys, consumers := c.keysByOwner(v), c.consumersByOwner(v)
	spellings := map[string]report.OwnerSpelling{}
	for _, owner := range slices.Concat(slices.Collect(maps.Keys(keys)), slices.Collect(maps.Keys(consumers))) {
		spellings[owner] = report.SpellingOf(owner)
	}
	owners := slices.Sorted(maps.Keys(spellings))
	for _, w := range changed {
		var listed []report.OwnerSpelling
		for _, owner := range w.Owners {
			listed = append(listed, report.SpellingOf(owner))
		}
		for _, owner := range owners {
			spelling := spellings[owner]
			i := slices.IndexFunc(listed, func(s report.OwnerSpelling) bool { return s.Resembles(spelling) })
			if i < 0 || slices.Contains(w.Owners, owner) {
				continue
			}
			missed := fmt.Sprintf("webhook %s omits the owner %q, which is not exactly %q; add it to owners", w.Name, owner, w.Owners[i])
			if names := keys[owner]; len(names) > 0 {
				warnings = append(warnings, fmt.Sprintf("%s, or hand over its keys (%s): chancery key reassign --from %s --to %s",
					missed, listOwned(names), shell.Quote(owner), shell.Quote(w.Owners[i])))
			}
			if names := consumers[owner]; len(names) > 0 {
				warnings = append(warnings, fmt.Sprintf("%s, or change the owner of its consumers (%s): chancery consumer register NAME --replace --owner %s",
					missed, listOwned(names), shell.Quote(w.Owners[i])))
			}
		}
	}
	return warnings
}
