package provision

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// urgentWork tracks the emergency replacements, which run between the steps of all other work.
type urgentWork struct {
	index     uint64            // of the last View that was checked
	inactive  []lifecycle.KeyID // keys whose replacement was not active at scannedAt
	scannedAt time.Time
	started   map[lifecycle.CKAID]bool // key pairs that were worked on during this pass
}

// emergencies returns the versions of recent replacements, and of older ones that are still not active.
// Finding the latter visits every key, so it is done once in turnEvery.
func (r *Reconciler) emergencies(view *state.View) []*lifecycle.Version {
	if r.urgentScanDue() {
		r.urgent.inactive = nil
		r.urgent.scannedAt = r.Clock()
		view.EachKey("", func(k *lifecycle.Key) bool {
			if awaitedReplacement(view, k) != nil {
				r.urgent.inactive = append(r.urgent.inactive, k.ID)
			}
			return true
		})
	}
	versions := view.Emergencies()
	for _, key := range r.urgent.inactive {
		if v := awaitedReplacement(view, view.Key(key)); v != nil && !slices.Contains(versions, v) {
			versions = append(versions, v)
		}
	}
	return versions
}

func (r *Reconciler) urgentScanDue() bool {
	return r.Clock().Sub(r.urgent.scannedAt).Abs() >= turnEvery
}

// awaitedReplacement returns the emergency version without which k cannot sign, or nil. k may be nil.
func awaitedReplacement(view *state.View, k *lifecycle.Key) *lifecycle.Version {
	if k == nil || k.Active != 0 {
		return nil
	}
	if v := view.Version(k.ID, k.Newest); v != nil && v.Emergency && v.State == lifecycle.PreActivation {
		return v
	}
	return nil
}

// provisionUrgent generates or receives this node's key pairs for emergency replacements. It never
// lists the key store, so it is not reentered.
func (r *Reconciler) provisionUrgent(ctx context.Context, view *state.View) {
	self := r.Ledger.NodeID()
	r.urgent.index = view.Position().Index
	for _, v := range r.emergencies(view) {
		if t := view.OpenTransfer(v.Key, v.Number, self); t != nil {
			r.urgent.started[t.CKAID] = true
			r.stepTransfer(ctx, view, t)
		}
		h := holding{view.Instance(v.Key, v.Number, self), v, view.Key(v.Key).ForVersion(v.Number)}
		if h.i != nil && h.toMake() {
			r.urgent.started[h.i.CKAID] = true
			r.reconcileInstance(ctx, view, h)
			r.finishRegistration(ctx)
		}
	}
}

// yieldToUrgent is provisionUrgent for loops: it costs nothing while the state is unchanged.
func (r *Reconciler) yieldToUrgent(ctx context.Context) {
	if view := r.Ledger.View(); view.Position().Index != r.urgent.index || r.urgentScanDue() {
		r.provisionUrgent(ctx, view)
	}
}

// serveUrgent serves emergencies until done is closed or ctx ends.
func (r *Reconciler) serveUrgent(ctx context.Context, done <-chan struct{}) {
	for ctx.Err() == nil {
		select {
		case <-done:
			return
		case <-r.Ledger.Changed(r.urgent.index):
		case <-time.After(turnEvery): // a backoff or another node's turn may have ended
		}
		r.outdated = false
		r.provisionUrgent(ctx, r.Ledger.View())
	}
}
