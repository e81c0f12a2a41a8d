package health

import "fmt"

// unconfirmedKeys reports the new key pairs that only wait for required consumers. As in pendingKeys,
// that is a problem if the key would not survive the loss of a node, and otherwise a notice.
func (p *problems) unconfirmedKeys(asProblem bool) {
	for _, n := range p.Members() {
		var keys, consumers []string
		for _, u := range p.Keys.unusable[n.ID] {
			if len(u.holdouts) == 0 || u.until > p.Now || (u.signers < 2) != asProblem || !p.mayName(u.key) {
				continue
			}
			keys = append(keys, string(u.key))
			for _, h := range u.holdouts {
				consumers = append(consumers, fmt.Sprintf("%s of %s", h.Consumer.Name, h.Consumer.Owner))
			}
		}
		if len(keys) > 0 {
			p.add(warning, codeNodeKeysPending, n.Name, "chancery rotation show "+keys[0],
				"%s cannot sign with %s yet: waiting for %s to confirm the node's new public keys", n.Name, shortList(keys), shortList(consumers))
		}
	}
}
