package crl

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RollbackDetector is a node that can tell whether its disk was rolled back.
type RollbackDetector interface {
	View() *state.View
	// CheckRollback fails until the node has caught up after a rollback.
	CheckRollback() error
	// WasRolledBack stays true after the node has caught up.
	WasRolledBack() bool
}

// RollbackGate withholds the CRLs of a rolled-back disk, because they may lack revocations that
// the node has already published. A nil gate withholds nothing. It is safe for concurrent use.
type RollbackGate struct {
	node  RollbackDetector
	store *Store

	mu         sync.Mutex
	unverified map[listID]*Published // found at startup, and not yet known to be current
}

// NewRollbackGate returns a gate for a store that was just opened.
func NewRollbackGate(node RollbackDetector, store *Store) *RollbackGate {
	store.mu.RLock()
	defer store.mu.RUnlock()
	return &RollbackGate{node: node, store: store, unverified: maps.Clone(store.lists)}
}

// CheckNode fails while the node must not serve any CRL.
func (g *RollbackGate) CheckNode() error {
	if g == nil {
		return nil
	}
	return g.node.CheckRollback()
}

// Check fails if the node must not serve its copy of a CRL.
func (g *RollbackGate) Check(kid string, shard uint64) error {
	if g == nil || !g.node.WasRolledBack() {
		return nil
	}
	if err := g.CheckNode(); err != nil { // first, so that the view below is the caught-up one
		return err
	}
	id, stored, row := listID{kid, shard}, g.store.Get(kid, shard), g.node.View().CRLState(InstanceKID(kid), shard)
	g.mu.Lock()
	defer g.mu.Unlock()
	if old := g.unverified[id]; old != nil && row != nil && stored.Number == old.Number && old.Number < row.Number {
		return fmt.Errorf("this node's disk was rolled back, and CRL %d of %s has not reached the node yet", row.Number, row.Issuer)
	}
	delete(g.unverified, id)
	return nil
}

// CheckReady fails while the gate withholds a CRL that some node can still replace.
func (g *RollbackGate) CheckReady() error {
	if err := g.CheckNode(); err != nil || g == nil || !g.node.WasRolledBack() {
		return err
	}
	v := g.node.View()
	for _, is := range v.Issuers() {
		for _, ca := range v.CACerts(is.Name) {
			for _, shard := range shardsOf(is) {
				if err := g.Check(ca.KID, shard); err != nil && v.Clock() <= v.RevocationDataUntil(ca) && len(v.CASigners(ca)) > 0 {
					return err
				}
			}
		}
	}
	return nil
}

// refetchOwn replaces an outdated CRL that this node can no longer sign with a peer's copy.
func (m *Maker) refetchOwn(ctx context.Context, v *state.View, ca *lifecycle.CACert, shard uint64) time.Duration {
	if m.Store.Get(ca.KID, shard) == nil {
		return rest
	}
	wait, err := m.fetchOther(ctx, v, ca, shard)
	if err != nil { // expected if the last number was reserved but never signed
		m.Logger.Debug("cannot fetch this node's last CRL", "key", ca.Issuer, "kid", ca.KID, "err", err)
		return rest
	}
	return wait
}
