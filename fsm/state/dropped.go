package state

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// EventConsumerDropped records that all machines of a consumer are loaded or tested for a revoked key.
const EventConsumerDropped = "consumer.dropped"

func init() { eventRegistry[EventConsumerDropped] = noWithdrawal }

// replacedRow is a confirmation before and after an entry. old is nil for a new machine.
type replacedRow struct{ old, now *lifecycle.Confirmation }

// recordDropped adds an event for each revoked key that a consumer drops with this entry. before is
// the state that preceded the entry.
func (in *confirmationBatch) recordDropped(before rows) {
	type consumerKey struct {
		consumer *lifecycle.Consumer
		key      lifecycle.KeyID
	}
	var order []consumerKey
	changes := map[consumerKey][]replacedRow{}
	for _, t := range in.order {
		key := in.sets[t.set].set.Key
		// A new machine can only matter if the consumer was incomplete. This keeps a large fleet
		// from being scanned for every revocation whenever a pod starts.
		completes := in.rows[confirmationPrefix(t.consumer.Name, key)] >= t.consumer.Expect && t.wasIncomplete()
		ck := consumerKey{t.consumer, key}
		for _, change := range t.replaced {
			if change.old == nil && !completes {
				continue
			}
			if changes[ck] == nil {
				order = append(order, ck)
			}
			changes[ck] = append(changes[ck], change)
		}
	}
	drops := in.newDropRecorder(before)
	for _, ck := range order {
		drops.record(ck.consumer, ck.key, func(check *trustCheck) bool { return slices.ContainsFunc(changes[ck], check.improves) })
	}
}

// recordDroppedByStop is recordDropped for machines whose service has stopped. In a rollout, the last
// old pod stops after the new ones have reported.
func (x *tx) recordDroppedByStop(before rows, stopped []*lifecycle.Confirmation) {
	drops := x.newDropRecorder(before)
	for _, row := range stopped {
		drops.record(x.Consumer(row.Consumer), row.Key, func(check *trustCheck) bool {
			return !check.stateOf(row, check.kids).State.AtLeast(lifecycle.VerifierLoaded)
		})
	}
}

// A dropRecorder writes the EventConsumerDropped events of one entry, each at most once.
type dropRecorder struct {
	tx            *tx
	before, after rows
	recorded      map[dropEvent]bool
}

type dropEvent struct {
	consumer string
	key      lifecycle.KeyID
	index    uint64
}

func (x *tx) newDropRecorder(before rows) *dropRecorder {
	return &dropRecorder{tx: x, before: before, after: rows{x.freeze()}, recorded: map[dropEvent]bool{}}
}

// record handles a consumer whose reports for a key have changed. It scans the consumer's machines only
// for the revocations that affected selects.
func (d *dropRecorder) record(c *lifecycle.Consumer, reported lifecycle.KeyID, affected func(*trustCheck) bool) {
	for _, key := range slices.Concat([]lifecycle.KeyID{reported}, d.after.IssuersAbove(reported), d.after.IssuersBelow(reported)) {
		for _, r := range d.after.KeyRevocations(key) {
			check, e := d.after.newTrustCheck(r.Revoked, d.tx.now()), dropEvent{c.Name, key, r.Record.Index}
			if check == nil || len(check.kids) == 0 || d.recorded[e] || !affected(check) {
				continue
			}
			state := check.consumerState(c)
			check.rows = d.before
			if state.AtLeast(lifecycle.VerifierLoaded) && !check.consumerState(c).AtLeast(state) {
				d.recorded[e] = true
				d.tx.record(Leaf{Kind: EventConsumerDropped, Consumer: c.Name, Key: key, Version: slices.Max(r.Versions), After: string(state),
					Detail: fmt.Sprintf("revoked by entry %d", r.Record.Index)})
			}
		}
	}
}

// improves reports whether a machine has become loaded or tested.
func (t *trustCheck) improves(change replacedRow) bool {
	now := t.stateOf(change.now, t.kids).State
	if !now.AtLeast(lifecycle.VerifierLoaded) || change.old == nil {
		return now.AtLeast(lifecycle.VerifierLoaded)
	}
	old := t.stateOf(change.old, t.kids).State
	return !old.AtLeast(now)
}

// consumerState returns the state of the least safe machine that is not excused, or "" if there is
// none. It stops at the first one that is not loaded.
func (t *trustCheck) consumerState(c *lifecycle.Consumer) (state lifecycle.VerifierState) {
	t.each(c, func(m Verifier) bool {
		if m.State != lifecycle.VerifierExcused && (state == "" || !m.State.AtLeast(state)) {
			state = m.State
		}
		return state == "" || state.AtLeast(lifecycle.VerifierLoaded)
	})
	return state
}
