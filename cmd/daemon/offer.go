package daemon

import (
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// offer adds the algorithms of this node's key store to a report.
func (d *Daemon) offer(r *cluster.Report) {
	r.KeyStore.Offers = lifecycle.OffersOf(func(alg lifecycle.Algorithm, bits int) bool { return d.store.Check(alg, bits) == nil })
}

// keyStoreOffers returns the algorithms of the key stores, as the nodes have reported them.
func (d *Daemon) keyStoreOffers() authority.Offered {
	out := authority.Offered{}
	for _, r := range d.node.Status().Reports {
		out[r.Node] = r.KeyStore.Offers
	}
	return out
}

// heardWithin is the highest age of a node's last report for which others wait for its key
// store.
const heardWithin = 3 * time.Second

// nodeWorks reports whether a node has reported recently and its key store works.
func (d *Daemon) nodeWorks(id lifecycle.NodeID) bool {
	for _, r := range d.node.Status().Reports {
		if r.Node == id {
			return r.KeyStore.OK && r.AgeMS < heardWithin.Milliseconds()
		}
	}
	return false
}
