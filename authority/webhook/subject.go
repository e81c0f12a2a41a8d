package webhook

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/reminder"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// subjects returns the objects of an event that pass the webhook's owner filter. Only an event about
// certificates can have several.
func subjects(v *state.View, w *lifecycle.Webhook, l *state.Leaf) (items []reminder.Item, err error) {
	if len(l.Serials) == 0 && len(l.Untracked) == 0 {
		items = append(items, subject(v, l))
	}
	for _, serial := range l.Untracked {
		items = append(items, reminder.Item{
			Name:   fmt.Sprintf("certificate %s of issuer %s", serial, l.Key),
			Owners: reminder.Owners(v, l.Key, ""),
			Next:   listCommand(l.Kind),
		})
	}
	for _, serial := range l.Serials {
		cert, err := v.Certificate(serial)
		if err != nil {
			return nil, fmt.Errorf("read certificate %s: %w", serial, err)
		}
		if cert == nil { // it has expired, and was archived
			cert = &lifecycle.Certificate{Issuer: l.Key}
		}
		items = append(items, reminder.Item{
			Name:   reminder.CertificateName(cert, serial.String()),
			Owners: reminder.CertificateOwners(v, cert),
			Next:   "chancery cert show " + serial.String(),
		})
	}
	return slices.DeleteFunc(items, func(item reminder.Item) bool { return !w.WantsOwners(item.Owners) }), nil
}

// subject describes the object of an event without certificates.
func subject(v *state.View, l *state.Leaf) reminder.Item {
	item := reminder.Item{Owners: reminder.Owners(v, l.Key, l.Consumer), Next: listCommand(l.Kind)}
	var names []string
	if l.Key != "" {
		names = append(names, "key "+string(l.Key))
		item.Next = "chancery key show " + string(l.Key)
	}
	if l.Version != 0 {
		names = append(names, fmt.Sprintf("version %d", l.Version))
	}
	if n := v.Node(l.Node); n != nil {
		names = append(names, "node "+n.Name)
	}
	if l.Consumer != "" {
		names = append(names, "consumer "+l.Consumer)
		item.Next = "chancery consumer show " + l.Consumer
	}
	if p := v.Proposal(l.Proposal); p != nil && !p.Status.Ended() {
		item.Deadline = p.ExpiresAt
		item.Next = "chancery proposal show " + p.ID
	}
	if l.Kind == state.EventKeyRevoked || l.Kind == state.EventKeyReplaced {
		item.Next = fmt.Sprintf("chancery report revocations --key %s --verifiers", l.Key)
	}
	item.Name = strings.Join(names, ", ")
	return item
}

// listCommand returns a command that team leads can run too. They cannot read the log.
func listCommand(kind string) string { return "chancery events --kind " + kind }
