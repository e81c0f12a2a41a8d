package output

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// EventsView returns a table of events.
func EventsView(value any, items []wire.Event) View {
	v := View{Value: value, Columns: 7, Header: []string{"AT", "KIND", "SUBJECT", "NODE", "BY", "CHANGE", "REASON", "ID", "KID", "REQUEST", "DETAIL"},
		Splits: map[string]Split{"ID": {"-", "epoch", "index"}}, csvName: "id"}
	for _, e := range items {
		v.AddRow(e.ID, EventRow(&e)...)
	}
	return v
}

// EventListView is EventsView for a list that is the whole result.
func EventListView(l wire.List[wire.Event]) View { return EventsView(l, l.Items) }

// EventRow returns the columns of an event in EventsView.
func EventRow(e *wire.Event) []string {
	subject := string(e.Key)
	if e.Version > 0 {
		subject += "/" + Number(uint64(e.Version))
	}
	change := ""
	if e.Before != "" || e.After != "" {
		change = OrDash(string(e.Before)) + " -> " + OrDash(string(e.After))
	}
	if nodes, ok := e.Data["nodes"].([]any); ok && change == "" {
		change = endsText(nodes)
	}
	return []string{Time(e.At), e.Kind, subject, ShortID(string(e.Node)), e.Actor, change, string(e.Reason), e.ID, ShortID(string(e.KID)), string(e.RequestID), e.Detail}
}

// endsText lists how the right to sign ended on each node: "n1 acked, n3 lease_expired".
func endsText(nodes []any) string {
	var parts []string
	for _, n := range nodes {
		if m, ok := n.(map[string]any); ok {
			parts = append(parts, fmt.Sprintf("%v %v", m["node"], m["outcome"]))
		}
	}
	return strings.Join(parts, ", ")
}

// OrphansView returns a table of key pairs that no key version refers to.
func OrphansView(all wire.List[wire.Orphan]) View {
	v := View{Value: all, Columns: 6, Header: []string{"NODE", "ID", "ALGORITHM", "FIRST SEEN", "MADE FOR", "WHY", "LABEL", "KID", "ATTRIBUTES"}}
	for _, o := range all.Items {
		made := string(o.Key)
		if o.Version > 0 {
			made += "/" + Number(o.Version)
		}
		v.AddRow(o.ID, o.Node, o.ID, o.Algorithm, Time(o.FirstSeen), OrDash(made), o.Why, OrDash(o.Label), OrDash(string(o.KID)), OrDash(strings.Join(o.Attributes, " ")))
	}
	return v
}
