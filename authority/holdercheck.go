package authority

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkHoldersAvailable handles the holders of a new shared key that are down. One with a reusable
// transport key gets its envelope when it returns. Any other would block the key until the timeout,
// because a key is dealt to all holders or to none: it is removed from c if the key has the default
// custody, and otherwise the key is rejected.
func (s *Service) checkHoldersAvailable(ctx context.Context, v *state.View, c *command.CreateKey) error {
	if c.Sharing == nil || c.Sharing.Provenance == lifecycle.Adopted || s.unavailable == nil {
		return nil
	}
	unavailable := s.unavailable(ctx)
	var down, up []string
	var receivers []command.Intent
	for _, in := range c.Instances {
		name := v.Node(in.Node).Name
		if !slices.Contains(unavailable, in.Node) {
			up = append(up, name)
			receivers = append(receivers, in)
			continue
		}
		down = append(down, name)
		if c.Sharing.Provenance == lifecycle.Dealt && v.UsableTransportKey(in.Node) != nil {
			receivers = append(receivers, in)
		}
	}
	if len(up) > 0 && (len(receivers) == len(c.Instances) || !c.Sharing.ChoosesCustody()) {
		c.Instances = receivers
		return nil
	}
	slices.Sort(down)
	slices.Sort(up)
	hint := "check the nodes with chancery status, then retry"
	if len(up) > 0 {
		hint += "; or use only the available nodes: --node " + strings.Join(up, ",")
	}
	return Refuse(state.NotReady, hint, "%s was not created, because these holders are unreachable or cannot use their key store: %s", c.Name, strings.Join(down, ", "))
}

// nameTakenError rejects the name of an existing key. The name of a shared key that no node has
// received yet can still be freed.
func nameTakenError(v *state.View, k *lifecycle.Key) error {
	if open := v.OpenTransfers(k.ID, 1); k.Newest == 1 && len(open) > 0 && len(v.Version(k.ID, 1).Shared.Holders) == 0 {
		late := max(0, slices.IndexFunc(open, func(t *lifecycle.Transfer) bool { return t.TransportKey == nil }))
		hint := fmt.Sprintf("to cancel the creation and free the name: chancery key share %s --node %s --cancel", k.ID, v.Node(open[late].Node).Name)
		return Refuse(state.AlreadyExists, hint, "key %s is still being created, and no node has received it yet", k.ID)
	}
	return Refuse(state.AlreadyExists, "choose another name: names are never reused", "key %s exists since %s", k.ID, k.Created.At)
}
