package transport

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// ConsoleLink returns the link to a page of the console, "" if the cluster settings have no
// console_url. It escapes the parts of the page's address.
func ConsoleLink(v *state.View, page ...string) string {
	c := v.Cluster()
	if c == nil || c.Settings.ConsoleURL == "" {
		return ""
	}
	for i, part := range page {
		page[i] = url.PathEscape(part)
	}
	return strings.TrimSuffix(c.Settings.ConsoleURL, "/") + wire.PathConsole + "#/" + strings.Join(page, "/")
}

// eventLink returns the link to the object of an event.
func eventLink(v *state.View, l *state.Leaf) string {
	switch {
	case l.Kind == state.EventKeyRevoked, l.Kind == state.EventKeyReplaced:
		return ConsoleLink(v, "revocations", string(l.Key), strconv.FormatUint(l.Index, 10))
	case strings.HasPrefix(l.Kind, "proposal."):
		return ConsoleLink(v, "approvals", l.Proposal)
	case l.Key != "":
		return ConsoleLink(v, "keys", string(l.Key))
	case len(l.Serials) == 1:
		return ConsoleLink(v, "certificates", l.Serials[0].String())
	case l.Node != "":
		return ConsoleLink(v, "nodes", NodeName(v, l.Node))
	}
	return ConsoleLink(v, "log")
}
