package state

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// EventConsumerInstanceRetired records that an operator declared one machine of a consumer gone.
const EventConsumerInstanceRetired = "consumer.instance_retired"

func init() { eventRegistry[EventConsumerInstanceRetired] = noWithdrawal }

// evictedInstances name the confirmations that represent the evicted machines of a consumer. An
// ephemeral consumer alternates between them, so that each expires although evictions continue.
var evictedInstances = [2]string{"evicted-machines", "evicted-machines-2"}

func isEvicted(c *lifecycle.Confirmation) bool {
	return slices.Contains(evictedInstances[:], c.Instance)
}

// retireInstance keeps the machine's confirmations, so that reports list it as excused.
func (x *tx) retireInstance(con *lifecycle.Consumer, c *command.RetireConsumer) Outcome {
	found := false
	for _, key := range con.Keys {
		name := confirmationKey(con.Name, key, c.Instance)
		if old := get[lifecycle.Confirmation](x.hot, TableConfirmations, name); old != nil && old.RetiredAt == 0 {
			row := *old
			row.RetiredAt, row.LapsedAt, found = x.now(), x.now(), true
			put(x, TableConfirmations, name, &row)
		}
	}
	if !found {
		return refuse(ConsumerNotFound, con.Name, "the consumer has no machine %s, or it is already retired: chancery consumer show %s", c.Instance, con.Name)
	}
	x.record(Leaf{Kind: EventConsumerInstanceRetired, Consumer: con.Name, Reason: c.Comment, Detail: c.Instance})
	return Outcome{Subject: con.Name}
}

// ExcusedAt returns when a machine in the result of Verifiers was excused, or 0 if it is not. It may
// have accepted what is revoked until then.
func (v *View) ExcusedAt(m Verifier) lifecycle.Instant {
	if m.State != lifecycle.VerifierExcused {
		return 0
	}
	row := v.Confirmation(m.Consumer.Name, m.Key, m.Instance)
	if row == nil {
		return m.Consumer.RetiredAt
	}
	return cmp.Or(row.RetiredAt, m.Consumer.RetiredAt, row.ExpiresAt)
}

// recordEviction merges an evicted confirmation into one of evictedInstances, which keeps whatever
// any of them may still trust. Otherwise enough new machine names would hide a stale machine.
func (x *tx) recordEviction(c *lifecycle.Consumer, evicted *lifecycle.Confirmation) {
	counts := func(r *lifecycle.Confirmation) bool {
		return r != nil && r.RetiredAt == 0 && !r.Weak && (!c.Ephemeral || x.now() < r.ExpiresAt)
	}
	if !counts(evicted) {
		return
	}
	row := *evicted
	row.Instance, row.Proven, row.LapsedAt = evictedInstances[0], nil, x.now()
	if c.Ephemeral {
		row.Instance = evictedInstances[int64(row.ExpiresAt)/int64(c.Lifetime)%2]
	}
	name := confirmationKey(row.Consumer, row.Key, row.Instance)
	if old := get[lifecycle.Confirmation](x.hot, TableConfirmations, name); counts(old) {
		row.ExpiresAt = max(old.ExpiresAt, row.ExpiresAt)
		row.KIDs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.KIDs, row.KIDs))))
		row.At, row.Report = min(old.At, row.At), weakerReport(old.Reported(), row.Reported())
	}
	put(x, TableConfirmations, name, &row)
}

// weakerReport returns a report that shows only what both show.
func weakerReport(a, b lifecycle.VerifierReport) *lifecycle.VerifierReport {
	coversSiblings := a.CoversSiblings || b.CoversSiblings // or the machines would vanish from those reports
	if a.Files != b.Files || a.ProbeContradictsFiles() || b.ProbeContradictsFiles() {
		return &lifecycle.VerifierReport{Files: lifecycle.NoFiles, CoversSiblings: coversSiblings}
	}
	both := &lifecycle.VerifierReport{Files: a.Files, CoversSiblings: coversSiblings}
	for _, l := range a.Lists {
		if other := b.List(l.KID); other != nil {
			both.Lists = append(both.Lists, lifecycle.LoadedList{KID: l.KID, Index: min(l.Index, other.Index)})
		}
	}
	for _, kid := range a.RejectedCAs {
		if slices.Contains(b.RejectedCAs, kid) {
			both.RejectedCAs = append(both.RejectedCAs, kid)
		}
	}
	return both
}
