package provision

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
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
// Finding the latter visits every key, so it is done once in turnEvery. The oldest comes first, so that
// all nodes work on the same key.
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
	slices.SortFunc(versions, func(a, b *lifecycle.Version) int {
		return cmp.Or(cmp.Compare(a.Created.Index, b.Created.Index), cmp.Compare(a.Key, b.Key))
	})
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
	var earlier []command.TransferRef
	for _, v := range r.emergencies(view) {
		if t := view.OpenTransfer(v.Key, v.Number, self); t != nil {
			r.urgent.started[t.CKAID] = true
			if r.stepTransfer(ctx, view, t) && t.TransportKey == nil {
				earlier = r.continueTransfers(ctx, earlier)
			}
			earlier = append(earlier, command.RefOf(t))
		}
		h := holding{view.Instance(v.Key, v.Number, self), v, view.Key(v.Key).ForVersion(v.Number)}
		if h.i != nil && h.toMake() {
			r.urgent.started[h.i.CKAID] = true
			r.reconcileInstance(ctx, view, h)
			r.finishRegistration(ctx)
		}
	}
}

// continueTransfers deals and receives the keys of earlier transfers, and returns the transfers that are
// still open. A transport key can take minutes, so these must not wait until every later key has one.
func (r *Reconciler) continueTransfers(ctx context.Context, earlier []command.TransferRef) (open []command.TransferRef) {
	for _, ref := range earlier {
		view := r.Ledger.View()
		t := view.Transfer(ref)
		if t == nil || !t.Open() {
			continue
		}
		if t.TransportKey != nil {
			r.stepTransfer(ctx, view, t)
		}
		open = append(open, ref)
	}
	return open
}

// kmsHolderTimeout replaces urgentTurnPatience for a holder that uses AWS KMS. The nodes of an account
// share a quota of one transport key a second, so one of them can be refused many times in a row.
const kmsHolderTimeout = time.Minute

// holderProgress is what a dealer has observed of a holder whose transport key is missing.
type holderProgress struct {
	missing int       // the result of missingTransportKeys
	at      time.Time // when the dealer began to wait, or last saw that number fall
}

// awaitsHolder reports whether an emergency replacement still waits for a holder's transport key. A
// holder that is left out can get the key only through a ceremony or another rotation, so the wait lasts
// as long as it is reachable and keeps announcing other transport keys.
func (r *Reconciler) awaitsHolder(view *state.View, holder lifecycle.NodeID, a *transferAttempt) bool {
	missing := missingTransportKeys(view, holder)
	progress, known := a.awaited[holder]
	if !known || missing < progress.missing {
		progress.at = r.Clock()
	}
	progress.missing = missing
	if a.awaited == nil {
		a.awaited = map[lifecycle.NodeID]holderProgress{}
	}
	a.awaited[holder] = progress

	timeout := urgentTurnPatience
	if view.Node(holder).Driver == hsm.DriverAWSKMS {
		timeout = kmsHolderTimeout
	}
	return r.Reachable(holder) && r.Clock().Sub(progress.at).Abs() < timeout
}

// missingTransportKeys counts a node's transfers that have no transport key. It includes closed ones, or
// leaving a stuck node out of one key would look like its progress, and delay the next key.
func missingTransportKeys(view *state.View, node lifecycle.NodeID) (missing int) {
	for _, t := range view.Transfers() {
		if t.Node == node && t.TransportKey == nil {
			missing++
		}
	}
	return missing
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
