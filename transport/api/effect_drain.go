package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxListedKeys limits the key names in one line of a plan.
const maxListedKeys = 20

// nodeStatusEffects describes a quarantine, a drain, their end, or a removal.
func nodeStatusEffects(p *planned, c *command.SetNodeStatus) {
	n := p.v.Node(c.ID)
	nodeEffects(p, n)
	switch {
	case c.Status == lifecycle.Member:
		p.say("node %s would return to service", n.Name)
		return
	case c.Status == lifecycle.Removed:
		p.say("node %s would be removed from the cluster", n.Name)
	case c.Until != 0:
		p.say("node %s would be drained until %s", n.Name, c.Until)
	default:
		p.say("node %s would be quarantined until it is released", n.Name)
	}
	drainEffects(p.say, p.v, n)
}

// drainEffects lists the keys that a node signs with, and the CRLs that no other node can sign.
func drainEffects(say func(string, ...any), v *state.View, n *lifecycle.Node) {
	var elsewhere, alone []string
	v.EachInstance(func(i *lifecycle.Instance) bool {
		switch ver := v.Version(i.Key, i.Version); {
		case i.Node != n.ID || ver == nil || !i.MaySign(ver):
		case authority.SignsElsewhere(v, i):
			elsewhere = append(elsewhere, string(i.Key))
		default:
			alone = append(alone, string(i.Key))
		}
		return true
	})
	if len(elsewhere) > 0 {
		say("other nodes would keep signing with %s", truncateKeys(elsewhere))
	}
	if len(alone) > 0 {
		say("no node would sign with %s", truncateKeys(alone))
	}
	for _, ca := range v.CACerts("") {
		if crl := v.CRLState(ca.KID, 0); crl != nil && ca.Revocation == nil && slices.Equal(v.CASigners(ca), []lifecycle.NodeID{n.ID}) {
			say("only %s can renew its CRL for %s version %d, which expires at %s", n.Name, ca.Issuer, ca.Version, crl.NextUpdate)
		}
	}
}

func truncateKeys(names []string) string {
	if more := len(names) - maxListedKeys; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedKeys], ", "), more)
	}
	return strings.Join(names, ", ")
}
