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
		completes := t.before < t.consumer.Expect && in.rows[confirmationPrefix(t.consumer.Name, key)] >= t.consumer.Expect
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
	after := rows{in.freeze()}
	type event struct {
		consumer string
		key      lifecycle.KeyID
		index    uint64
	}
	recorded := map[event]bool{}
	for _, ck := range order {
		for _, key := range slices.Concat([]lifecycle.KeyID{ck.key}, after.IssuersAbove(ck.key), after.IssuersBelow(ck.key)) {
			for _, r := range after.KeyRevocations(key) {
				check, e := after.newTrustCheck(r.Revoked, in.now()), event{ck.consumer.Name, key, r.Record.Index}
				if check == nil || len(check.kids) == 0 || recorded[e] || !slices.ContainsFunc(changes[ck], check.improves) {
					continue
				}
				state := check.consumerState(ck.consumer)
				if check.rows = before; state.AtLeast(lifecycle.VerifierLoaded) && !check.consumerState(ck.consumer).AtLeast(state) {
					recorded[e] = true
					in.record(Leaf{Kind: EventConsumerDropped, Consumer: ck.consumer.Name, Key: key, Version: slices.Max(r.Versions), After: string(state),
						Detail: fmt.Sprintf("revoked by entry %d", r.Record.Index)})
				}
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
