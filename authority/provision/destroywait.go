package provision

import (
	"fmt"
	"maps"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// destructionsFile stores Reconciler.destructions. Its name cannot be a CKA_ID.
const destructionsFile = "destructions.json"

// reportedDelay is the least delay of an erasure that is reported. Every node sees a destruction
// slightly later than the leader scheduled it.
const reportedDelay = time.Minute

// destruction records when this node first saw that a key pair is to be destroyed. Every time in
// the log comes from a leader, so only this one is safe to count destroy_wait from.
type destruction struct {
	DestroyAt lifecycle.Instant      `json:"destroy_at_ms"` // tells one order from the next
	SeenAt    lifecycle.Instant      `json:"seen_at_ms"`
	Wait      lifecycle.Milliseconds `json:"destroy_wait_ms"` // at SeenAt
}

// destructionKey includes the version, because a leader can plan an instance of another key, with a
// shorter destroy_wait, under the same CKA_ID.
func destructionKey(i *lifecycle.Instance) string {
	return fmt.Sprintf("%s/%d/%s", i.Key, i.Version, i.CKAID)
}

// erasureOrder identifies the scheduled destruction or erasure by policy of a key pair, or returns 0.
func erasureOrder(view *state.View, h holding) lifecycle.Instant {
	if h.v.VerifyOnlyAt != 0 || view.ErasureDueAt(h.k, h.v) != 0 {
		return h.v.DeactivatedAt
	}
	return h.v.DestroyAt
}

// observeDestructions records new destructions, and drops the cancelled and completed ones. It
// does so under any signed_changes, so that switching the setting restarts no wait.
func (r *Reconciler) observeDestructions(view *state.View, mine []holding) {
	scheduled := map[string]destruction{}
	for _, h := range mine {
		order := erasureOrder(view, h)
		if order == 0 || h.i.IsErased() {
			continue
		}
		d := r.destructions[destructionKey(h.i)]
		if d.DestroyAt != order {
			d = destruction{order, lifecycle.Instant(r.Clock().UnixMilli()), h.k.Policy.DestroyWait}
		}
		scheduled[destructionKey(h.i)] = d
	}
	if maps.Equal(scheduled, r.destructions) {
		return
	}
	r.destructions = scheduled
	if err := r.notes.store(destructionsFile, scheduled); err != nil {
		r.Log.Warn("cannot store when destructions were scheduled; a restart will start their destroy_wait again", "err", err)
	}
}

// postponeErasure reports whether destroy_wait has yet to pass on this node's clock, and if so
// schedules the next attempt.
func (r *Reconciler) postponeErasure(view *state.View, h holding) bool {
	d := r.destructions[destructionKey(h.i)]
	until := d.SeenAt.Add(min(d.Wait, h.k.Policy.DestroyWait))
	left := time.UnixMilli(int64(until)).Sub(r.Clock())
	if left <= 0 || !view.Cluster().Settings.RequiresSignatures() {
		return false
	}
	r.pauses[h.i.CKAID] = pause{until: r.Clock().Add(min(left, maxSleep))} // the policy may change meanwhile
	if left > reportedDelay {
		r.setProblem(&r.unconfirmed, "erasure postponed", h.i,
			fmt.Sprintf("this node learned of the destruction at %s, so destroy_wait ends at %s on its clock", d.SeenAt, until))
	}
	return true
}
