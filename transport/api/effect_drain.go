package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxListedKeys limits the key names in one line of a plan.
const maxListedKeys = 20

// drainEffects lists the keys that a node signs with, and the CRLs that no other node can sign.
func drainEffects(v *state.View, n *lifecycle.Node) (out []string) {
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
		out = append(out, "other nodes would keep signing with "+truncateKeys(elsewhere))
	}
	if len(alone) > 0 {
		out = append(out, "no node would sign with "+truncateKeys(alone))
	}
	for _, ca := range v.CACerts("") {
		if crl := v.CRLState(ca.KID, 0); crl != nil && ca.Revocation == nil && slices.Equal(v.CASigners(ca), []lifecycle.NodeID{n.ID}) {
			out = append(out, fmt.Sprintf("only %s can renew its CRL for %s version %d, which expires at %s", n.Name, ca.Issuer, ca.Version, crl.NextUpdate))
		}
	}
	return out
}

func truncateKeys(names []string) string {
	if more := len(names) - maxListedKeys; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedKeys], ", "), more)
	}
	return strings.Join(names, ", ")
}
