package crl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// startFetchTimeout limits the wait for the next missed CRL, because a number may have been reserved by
	// a node that stopped before it signed.
	startFetchTimeout = 15 * time.Second
	// startHold is how long a request waits for the gate before it is refused.
	startHold = 2 * time.Second
)

// StartingNode is a node that may have missed entries while it was down.
type StartingNode interface {
	View() *state.View
	// Synced is closed when the node has caught up with a leader for the first time.
	Synced() <-chan struct{}
	// CheckSynced fails until then, unless there seems to be no leader.
	CheckSynced() error
}

// StartGate withholds the CRLs of a node that has just started, until the node has those that were
// published while it was down. Without a leader it withholds nothing, because the stored CRLs may be
// the best available. A nil gate withholds nothing either. It is safe for concurrent use.
type StartGate struct {
	node   StartingNode
	store  *Store
	missed atomic.Pointer[[]missedCRL] // nil until the node has caught up with the log
}

// missedCRL is a CRL that the log announced before the node caught up, and that the node lacked then.
type missedCRL struct {
	listID
	issuer lifecycle.KeyID
	number uint64
}

// NewStartGate returns a gate. The caller must call Run.
func NewStartGate(node StartingNode, store *Store) *StartGate {
	return &StartGate{node: node, store: store}
}

// Run returns when the gate is open for good, or ctx ends. It fails if a CRL did not arrive.
func (g *StartGate) Run(ctx context.Context) error {
	select {
	case <-g.node.Synced():
	case <-ctx.Done():
		return nil
	}
	defer g.missed.Store(new([]missedCRL))
	for missed := g.findMissed(g.node.View()); len(missed) > 0; {
		g.missed.Store(new(missed))
		background.Wait(ctx, startFetchTimeout)
		left := slices.DeleteFunc(slices.Clone(missed), func(m missedCRL) bool { return !g.lacks(m) })
		if ctx.Err() != nil {
			break
		}
		if len(left) == len(missed) {
			return fmt.Errorf("CRL %d of %s has not reached this node", left[0].number, left[0].issuer)
		}
		missed = left
	}
	return nil
}

func (g *StartGate) findMissed(v *state.View) (missed []missedCRL) {
	for _, is := range v.Issuers() {
		for _, ca := range v.CACerts(is.Name) {
			if v.Clock() > v.RevocationDataUntil(ca) || len(v.CASigners(ca)) == 0 {
				continue // its last CRL may not exist anywhere
			}
			for _, shard := range shardsOf(is) {
				if row := v.CRLState(ca.KID, shard); row != nil {
					if m := (missedCRL{listID{ca.KID, shard}, is.Name, row.Number}); g.lacks(m) {
						missed = append(missed, m)
					}
				}
			}
		}
	}
	return missed
}

func (g *StartGate) lacks(m missedCRL) bool {
	have := g.store.Get(m.kid, m.shard)
	return have == nil || have.Number < m.number
}

// Check fails while the gate withholds any CRL.
func (g *StartGate) Check() error { return g.check(func(listID) bool { return true }) }

func (g *StartGate) check(wanted func(listID) bool) error {
	if g == nil {
		return nil
	}
	missed := g.missed.Load()
	if missed == nil {
		err := g.node.CheckSynced()
		select {
		case <-g.node.Synced(): // after CheckSynced, which passes from then on
			return errors.New("this node is catching up: it has not checked its CRLs yet")
		default:
			return err
		}
	}
	for _, m := range *missed {
		if wanted(m.listID) && g.lacks(m) {
			return fmt.Errorf("this node is catching up: CRL %d of %s has not reached it yet", m.number, m.issuer)
		}
	}
	return nil
}

// Await is Check, but gives the node a moment to catch up.
func (g *StartGate) Await(ctx context.Context) error { return await(ctx, g.Check) }

// AwaitList is Await for one CRL. Nodes that start together fetch CRLs from each other, so one
// missing CRL must not hold back the others.
func (g *StartGate) AwaitList(ctx context.Context, kid string, shard uint64) error {
	id := listID{InstanceKID(kid), shard}
	return await(ctx, func() error { return g.check(func(l listID) bool { return l == id }) })
}

func await(ctx context.Context, check func() error) error {
	err := check()
	for held := time.Duration(0); err != nil && held < startHold && ctx.Err() == nil; held += pace {
		background.Wait(ctx, pace)
		err = check()
	}
	return err
}
