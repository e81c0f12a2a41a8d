// Package limitchange compares the limits of CAs before and after a change of an issuer, and describes
// the difference to the caller. Package calimits computes the limits.
//
// The checks that can refuse a change read only the chains of one issuer. The methods of Review visit
// every CA below it, and may read certificates, so call them once, after the change was accepted.
package limitchange

import (
	"slices"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// chainsFunc returns the chains of a CA key at one point in time; see calimits.Graph.Chains.
type chainsFunc func(*lifecycle.CACert) ([]calimits.Chain, error)

// A difference has one chain of a CA key before and after a change.
type difference struct {
	row           *lifecycle.CACert
	before, after calimits.Chain
}

// compare returns a difference for each chain that the keys of an issuer, and of the CAs below it, have
// after a change. A chain that reaches a new root is compared with the former direct chain.
func compare(g calimits.Graph, issuer lifecycle.KeyID, before, after chainsFunc) (all []difference, err error) {
	for _, name := range append([]lifecycle.KeyID{issuer}, g.View.IssuersBelow(issuer)...) {
		for _, row := range keysInUse(g.View, name, g.Now) {
			old, err := before(row)
			if err != nil {
				return nil, err
			}
			next, err := after(row)
			if err != nil {
				return nil, err
			}
			for _, chain := range next {
				d := difference{row: row, before: old[0], after: chain}
				if last := old[len(old)-1]; chain.Cross && last.Root().Name() == chain.Root().Name() {
					d.before = last
				}
				all = append(all, d)
			}
		}
	}
	return all, nil
}

// keysInUse returns the CA certificates of an issuer's trusted keys. The active version counts even if
// its root is revoked, because a move makes it valid again.
func keysInUse(v *state.View, issuer lifecycle.KeyID, now lifecycle.Instant) []*lifecycle.CACert {
	return slices.DeleteFunc(slices.Clone(v.CACerts(issuer)), func(row *lifecycle.CACert) bool {
		return row.Version != v.Key(issuer).Active && !v.CATrusted(row, now)
	})
}

// gained lists what only the new chain allows.
func (d difference) gained() []pki.Widening { return d.after.WiderThan(d.before) }

// lost lists what only the former chain allows.
func (d difference) lost() []pki.Widening { return d.before.WiderThan(d.after) }

// earlierExpiry returns when the new chain expires, or 0 unless that is before the former one does.
func (d difference) earlierExpiry() lifecycle.Instant {
	if at := d.after.FirstToExpire().NotAfter; at < d.before.FirstToExpire().NotAfter {
		return at
	}
	return 0
}

// gainedBy returns what the direct chains of each issuer gain.
func gainedBy(all []difference) map[lifecycle.KeyID][]pki.Widening {
	gains := map[lifecycle.KeyID][]pki.Widening{}
	for _, d := range all {
		if d.after.Cross {
			continue
		}
		for _, w := range d.gained() {
			if !slices.Contains(gains[d.row.Issuer], w) {
				gains[d.row.Issuer] = append(gains[d.row.Issuer], w)
			}
		}
	}
	return gains
}

func issuersOf(chain calimits.Chain) (names []lifecycle.KeyID) {
	for _, ca := range chain.CAs {
		names = append(names, ca.Issuer)
	}
	return names
}
