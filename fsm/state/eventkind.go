package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// EventKinds returns every kind of event in ascending order.
func EventKinds() []string { return slices.Sorted(maps.Keys(eventRegistry)) }

// CheckEventKind accepts a kind of event, or a group such as "key". It refuses others,
// because a caller that waits for an unknown kind would wait for ever.
func CheckEventKind(kind string) error {
	group, _, single := strings.Cut(kind, ".")
	var groups []string
	for _, k := range EventKinds() {
		if k == kind {
			return nil
		}
		if g, _, _ := strings.Cut(k, "."); !slices.Contains(groups, g) {
			groups = append(groups, g)
		}
	}
	switch {
	case group == "hsm":
		return fmt.Errorf("there are no events of kind %.60q: an event is an entry of the log, and what a node finds in its key store is in chancery status and in its metrics; a key pair that is given up is instance.lost", kind)
	case single && slices.Contains(groups, group):
		return fmt.Errorf("there are no events of kind %.60q: those of %s are %s", kind, group, strings.Join(kindsOf(group), ", "))
	case single || !slices.Contains(groups, group):
		return fmt.Errorf("there are no events of kind %.60q: they begin with one of %s", kind, strings.Join(groups, ", "))
	}
	return nil
}

func kindsOf(group string) (out []string) {
	for _, k := range EventKinds() {
		if strings.HasPrefix(k, group+".") {
			out = append(out, k)
		}
	}
	return out
}
