package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// hiddenConsumer replaces the name of a consumer that the caller may not see.
const hiddenConsumer = "(another team)"

// revokedKeys returns what a key revocation revoked.
func (t *crlTracker) revokedKeys(v *state.View) (revoked health.Revocations, known bool) {
	return health.RevokedKeysOf(v, t.outcome), true
}

// revokedCertificates returns what a certificate revocation revoked. It reads the log only once.
func (t *crlTracker) revokedCertificates(v *state.View) (revoked health.Revocations, known bool) {
	if !v.HasConsumers() {
		return nil, true
	}
	if t.kids == nil {
		t.kids = t.call.changedKIDs(v, t.outcome, t.requestID)
	}
	if t.testability == nil {
		t.testability = new(sample.TestabilityOfEntry(v, t.outcome.Index, t.requestID))
		t.revoked = health.CertificatesRevokedBy(v, t.outcome.Index, t.requestID)
	}
	entry := state.Revoked{At: t.at, CertIndex: t.outcome.Index, Certificates: t.revoked, Untestable: t.testability.Untestable, URLGroups: t.testability.URLGroups}
	revoked, known = health.RevokedCertificatesOf(v, entry, t.kids)
	pairs := keyPairsRevokedBy(v, t.outcome)
	onlyKeyPairs := len(pairs) > 0 && t.kids != nil && len(t.kids) == 0
	return withKeyPairs(v, revoked, t.outcome, pairs), known || onlyKeyPairs
}

// confirmed reports whether every required consumer has dropped what the request revoked.
func (t *crlTracker) confirmed(v *state.View) bool {
	revoked, known := descriptions[t.kind].revokes(t, v)
	return known && len(revoked.Unconfirmed(v)) == 0
}

// lacksVerifiers reports whether a request has revoked something that no required consumer verifies.
func (c *call) lacksVerifiers(kind command.Kind, stored *state.Operation) bool {
	v, t := c.snap.View, c.trackerOf(kind, stored)
	if t == nil || descriptions[kind].revokes == nil {
		return false
	}
	revoked, known := descriptions[kind].revokes(t, v)
	// Verifiers have nothing to drop after the revocation of an unpublished version, or of one copy of a shared key.
	if v.HasConsumers() && !slices.ContainsFunc(revoked, func(r state.Revoked) bool { return len(r.KIDs) > 0 }) {
		return false
	}
	_, required, _ := revoked.Machines(v)
	return known && !required
}

// trackerOf returns the tracker of a remembered request, or nil if its proposal has not been executed.
func (c *call) trackerOf(kind command.Kind, stored *state.Operation) *crlTracker {
	t := &crlTracker{call: c, kind: kind, outcome: stored.Outcome, requestID: stored.RequestID, at: stored.At}
	if p := authority.ProposalOf(c.snap.View, t.outcome); p != nil {
		if p.Status != lifecycle.ProposalExecuted {
			return nil
		}
		t.outcome, t.at = authority.Executed(p), p.EndedAt
	}
	return t
}

// awaitConfirmed holds the request until the revocation is confirmed, its time is up or the node stops.
func (c *call) awaitConfirmed(ctx context.Context, t *crlTracker) (*state.View, bool) {
	for {
		v := c.Service.View()
		if v.Position().Index >= t.outcome.Index && t.confirmed(v) {
			return v, true
		}
		select {
		case <-c.Service.Ledger().Changed(v.Position().Index):
		case <-ctx.Done():
			return v, false
		case <-c.stopping:
			return v, false
		}
	}
}

// describeVerifiers adds who still trusts what a request revoked. Confirmed is not one of the levels
// that complete a revocation. It is omitted if it would be trivially true, unless the caller waits for it.
func (c *call) describeVerifiers(op *wire.Operation, v *state.View, t *crlTracker) {
	asked := c.query.Get(wire.QueryWait) == string(authority.Confirmed)
	if c.precedesCRLs(t.kind, t.outcome) {
		return
	}
	revoked, known := descriptions[t.kind].revokes(t, v)
	lastAt, required := c.countVerifiers(op, v, revoked)
	if holdouts := revoked.Holdouts(v); len(holdouts) > 0 {
		op.StillTrusting = c.dependents(holdouts)
	}
	waiting, skips := revoked.Unconfirmed(v), revoked.WithdrawCommands(v)
	switch {
	case len(waiting) > 0 && len(skips) > 0:
		op.Confirmed = &wire.Reached{}
		op.Warnings = append(op.Warnings, stillPublished)
		op.Next = append(op.Next, skips...)
	case len(waiting) > 0 || !known && asked:
		op.Confirmed, op.WaitsFor = &wire.Reached{}, append(op.WaitsFor, c.consumerBlockers(waiting)...)
		op.Next = append(op.Next, "chancery wait "+op.RequestID+" --for "+wire.AllConfirmed)
	case known && (required || asked):
		op.Confirmed = &wire.Reached{At: wire.Time(max(lastAt, t.at)), MS: max(0, int64(lastAt-t.at))}
	}
}

const stillPublished = "the key stays published so that its earlier signatures verify, and verifiers keep it until it is withdrawn"

// countVerifiers sets op.Verifiers. It returns whether a required consumer is among them, and the time
// at which one of its machines last reported or was excused.
func (c *call) countVerifiers(op *wire.Operation, v *state.View, revoked health.Revocations) (lastAt lifecycle.Instant, required bool) {
	machines, required, lastAt := revoked.Machines(v)
	for _, r := range revoked {
		op.Warnings = c.addSiblingWarning(op.Warnings, v, r)
	}
	if len(machines) > 0 {
		op.Verifiers = verifierCounts(machines)
	}
	if why := revoked.WhyTestsHaveOtherURLs(v, machines); why != "" {
		op.Warnings = append(op.Warnings, "no test certificate can stand for this revocation: "+why)
	}
	if level := c.query.Get(wire.QueryWait); level != wire.AllConfirmed && level != wire.Tested {
		return lastAt, required
	}
	if !required {
		op.Warnings = append(op.Warnings, fmt.Sprintf("no required verifier is registered for %s, so this does not show that any verifier rejects it: see docs/guides/verifiers.md", op.Key))
	}
	return lastAt, required
}

// addSiblingWarning points out the verifiers that trust the same root as a revoked CA, but are not counted.
func (c *call) addSiblingWarning(warnings []string, v *state.View, r state.Revoked) []string {
	if !v.OmitsSiblings(r, v.Clock()) {
		return warnings
	}
	name := "the revoked CA"
	if c.readsKey(r.Key) {
		name = string(r.Key)
	}
	remedy := "to track one, register it for " + name + " too"
	if slices.ContainsFunc(r.KIDs, v.LacksParent) {
		remedy = "check them yourself, because it was imported without its parent's certificate"
	}
	warning := fmt.Sprintf("some verifiers of other CAs under the same root are not counted, and may accept %s until they load the root's CRL: %s", name, remedy)
	if slices.Contains(warnings, warning) {
		return warnings
	}
	return append(warnings, warning)
}

func verifierCounts(machines []state.Verifier) wire.VerifierCounts {
	counts := wire.VerifierCounts{}
	for _, m := range machines {
		counts[m.State] += m.Machines
	}
	return counts
}

// seesConsumer reports whether the caller may read one of a consumer's keys. The revocation of a CA
// also concerns the consumers of the CAs above and below it, which other teams may own.
func (c *call) seesConsumer(con *lifecycle.Consumer) bool {
	return readsAnyKey(c.snap.Principal(c.caller.Principal), con.Keys)
}

func readsAnyKey(me *lifecycle.Principal, keys []lifecycle.KeyID) bool {
	return slices.ContainsFunc(keys, func(k lifecycle.KeyID) bool { return access.Decide(me, permission.KeyRead, k).Allowed })
}

// dependents describes consumers and what they have confirmed.
func (c *call) dependents(list []state.ConsumerStatus) []wire.Dependent {
	out := make([]wire.Dependent, 0, len(list))
	for _, h := range list {
		d := wire.Dependent{Name: hiddenConsumer, Class: string(h.Consumer.Class)}
		if c.seesConsumer(h.Consumer) {
			d = dependent(h.Consumer)
			d.LastSeenAt, d.Have = wire.Time(h.LastAt), h.Have
		}
		out = append(out, d)
	}
	return out
}

func (c *call) consumerBlockers(list []state.ConsumerStatus) (out []wire.Blocker) {
	for _, d := range c.dependents(list) {
		b := wire.Blocker{Kind: "consumer", Name: d.Name, Owner: d.Owner, Since: d.LastSeenAt}
		if d.Name != hiddenConsumer {
			b.Hint = "chancery consumer show " + d.Name
		}
		out = append(out, b)
	}
	return out
}
