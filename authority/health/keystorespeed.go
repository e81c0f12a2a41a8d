package health

import (
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// KeyStoreSpeed is what a node has measured of its key store. The zero value means that it is unknown.
type KeyStoreSpeed struct {
	Signature time.Duration
	Slow      bool
	Failing   bool // signatures exceed request_age
}

// failingKeyStore reports a key store that is so slow that requests fail.
func (p *problems) failingKeyStore(n *lifecycle.Node, h NodeHealth) {
	if !h.KeyStoreSpeed.Failing || !h.Keystore.OK {
		return
	}
	_, age := p.View.Cluster().Settings.SigningTerms()
	p.add(critical, codeKeyStoreSlow, n.Name, slowKeyStoreHint(n)+"; the node signs again by itself once that is fixed",
		"the key store of %s is too slow: a signature takes %v or more, so requests exceed request_age (%v) and fail on this node",
		n.Name, h.KeyStoreSpeed.Signature.Round(100*time.Millisecond), time.Duration(age)*time.Millisecond)
}

// slowKeyStores reports the slow key stores that still sign in time.
func (p *problems) slowKeyStores() {
	for _, n := range p.Members() {
		h := p.Known.Nodes[n.ID]
		if speed := h.KeyStoreSpeed; speed.Slow && !speed.Failing && h.Keystore.OK && !h.missing() {
			p.add(warning, codeKeyStoreSlow, n.Name, slowKeyStoreHint(n), "the key store of %s is slow: a signature takes %v",
				n.Name, speed.Signature.Round(10*time.Millisecond))
		}
	}
}

func slowKeyStoreHint(n *lifecycle.Node) string {
	return "check the load on the HSM or KMS of " + n.Name + ", and the network path to it"
}
