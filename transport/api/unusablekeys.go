package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// unusableKey is an active key that a signer is meant to hold but cannot sign with.
type unusableKey struct {
	key     lifecycle.KeyID
	until   lifecycle.Instant // the end of the pre-publication period; 0 if there is another cause
	signers int               // how many other nodes can sign with the key
}

// unusableKeys lists such keys by node.
type unusableKeys map[lifecycle.NodeID][]unusableKey

func (u unusableKeys) collect(v *state.View, nodes []*lifecycle.Node, k *lifecycle.Key) {
	active := v.Version(k.ID, k.Active)
	if active == nil {
		return
	}
	signers, unusable := 0, map[lifecycle.NodeID]lifecycle.Instant{}
	for _, n := range nodes {
		if !n.Signs() || !k.PlacedOn(n.ID) {
			continue
		}
		switch i := v.Instance(k.ID, k.Active, n.ID); {
		case i != nil && i.WaitsForLead():
			unusable[n.ID] = i.PublishedAt.Add(k.Policy.Lead)
		case i == nil, !i.MaySign(active), n.SealedFor(k.ID) != nil,
			k.Purpose == lifecycle.ForCertificate && v.CACert(k.ID, k.Active, n.ID) == nil:
			unusable[n.ID] = 0
		default:
			signers++
		}
	}
	for node, until := range unusable {
		u[node] = append(u[node], unusableKey{k.ID, until, signers})
	}
}

// reportUnusable counts each node's unusable keys that the caller may read. A pre-publication period
// follows every join, so it is a problem only for a key that would not survive the loss of a node.
func (p *problems) reportUnusable(all unusableKeys) {
	const maxNames = 5
	for i := range p.status.Nodes {
		n := &p.status.Nodes[i]
		var waiting []string
		var until lifecycle.Instant
		for _, u := range all[lifecycle.NodeID(n.ID)] {
			if !p.mayRead(u.key) {
				continue
			}
			n.UnusableKeys++
			if u.until > p.now() && u.signers < 2 {
				waiting, until = append(waiting, string(u.key)), max(until, u.until)
			}
		}
		if len(waiting) > maxNames {
			waiting = slices.Replace(waiting, maxNames, len(waiting), fmt.Sprintf("and %d more", len(waiting)-maxNames))
		}
		if len(waiting) > 0 {
			p.add(wire.Warning, "node_keys_pending", n.Node, "until then, keep the nodes that can sign running; to list them: chancery key show "+waiting[0],
				"%s cannot sign with %s yet: verifiers have until %s to load the node's new public keys", n.Node, strings.Join(waiting, ", "), until)
		}
	}
}
