package state

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ConsumerStatus describes what a consumer has confirmed for a gate.
type ConsumerStatus struct {
	Consumer *lifecycle.Consumer
	Have     int               // instances that confirmed what the gate requires
	Expect   int               // instances that have to
	LastAt   lifecycle.Instant // last confirmation of any instance for the key, whatever it confirmed; 0 = none
	Lapsed   bool              // it has confirmed before, and all its confirmations have expired
	Still    int               // gate withdraw: instances that said they still use a kid of the version; for a new algorithm, those that have not proven it
	Waiver   *lifecycle.Waiver // lets the gate open without this consumer; nil = none

	Probe ProbeObstacle // gate activate: why a probe keeps an instance from confirming; "" if none does

	Behind int // gate withdraw: instances that lack the version, but may never have loaded it
}

// A ProbeObstacle is a reason why a probe has not proven a new key.
type ProbeObstacle string

const (
	ProbeRefusesKey   ProbeObstacle = "a probed service refuses the new key"
	ProbeInconclusive ProbeObstacle = "a machine without files has an inconclusive probe"
	ProbeUndecided    ProbeObstacle = "a probe has yet to see its service accept the new key"
	ProbeNeedsFiles   ProbeObstacle = "a machine without files has yet to accept the new key, which no probe can show before the activation if its 401s all look alike"
)

// probeObstacle explains why an instance has not confirmed the kids of a new version.
func probeObstacle(r *lifecycle.Confirmation, want gateKIDs, hasTestTokens bool) ProbeObstacle {
	probe, hasFiles := r.Reported().Probe, r.Reported().Files != lifecycle.NoFiles
	switch {
	case len(r.Reported().Endpoints) == 0: // released agents keep their released results
		return ""
	case probe == nil || len(want.trusted) == 0:
		return ""
	case slices.ContainsFunc(probe.RefusedKeys, func(kid string) bool { return listed(want.trusted, kid) }):
		return ProbeRefusesKey
	case !hasFiles && probe.Inconclusive != "":
		return ProbeInconclusive
	case !hasFiles && hasTestTokens: // only an active version signs those
		return ProbeNeedsFiles
	case !hasFiles || contains(r.KIDs, want.trusted):
		return ProbeUndecided
	}
	return ""
}

// Blocks reports whether the gate waits for this consumer.
func (h *ConsumerStatus) Blocks() bool { return h.Waiver == nil && !h.met() }

func (h *ConsumerStatus) met() bool { return h.Have >= h.Expect && h.Still == 0 }

// Consumer returns a consumer by name, nil if there is none. It also finds retired ones.
func (r rows) Consumer(name string) *lifecycle.Consumer {
	return get[lifecycle.Consumer](r.hot, TableConsumers, name)
}

// Consumers returns all consumers, ordered by name, including retired ones.
func (v *View) Consumers() []*lifecycle.Consumer {
	return list[lifecycle.Consumer](v.hot, TableConsumers, "")
}

// ConsumersOf returns the active consumers of a key, ordered by name.
func (v *View) ConsumersOf(key lifecycle.KeyID) (out []*lifecycle.Consumer) {
	for _, r := range list[NameRow](v.hot, TableDependents, string(key)+"\x00") {
		if c := v.Consumer(r.Name); c != nil {
			out = append(out, c)
		}
	}
	return out
}

// Confirmations returns a consumer's confirmations by key and instance, including expired
// ones.
func (v *View) Confirmations(consumer string) []*lifecycle.Confirmation {
	return list[lifecycle.Confirmation](v.hot, TableConfirmations, consumer+"\x00")
}

// ConfirmationsOf returns a consumer's confirmations for one key, including expired ones.
func (v *View) ConfirmationsOf(consumer string, key lifecycle.KeyID) []*lifecycle.Confirmation {
	return list[lifecycle.Confirmation](v.hot, TableConfirmations, confirmationPrefix(consumer, key))
}

// Confirmation returns the confirmation of one instance for one key, nil if there is none.
func (v *View) Confirmation(consumer string, key lifecycle.KeyID, instance string) *lifecycle.Confirmation {
	return get[lifecycle.Confirmation](v.hot, TableConfirmations, confirmationKey(consumer, key, instance))
}

// EachConfirmation calls fn for every confirmation until fn returns false.
func (v *View) EachConfirmation(fn func(*lifecycle.Confirmation) bool) {
	ascend(v.hot, TableConfirmations, "", fn)
}

// ConfirmedBy counts the instances of c with a valid confirmation of exactly the trust set
// with this digest, and returns how many are expected.
func (v *View) ConfirmedBy(c *lifecycle.Consumer, key lifecycle.KeyID, digest string, now lifecycle.Instant) (have, expect int) {
	ascend(v.hot, TableConfirmations, confirmationPrefix(c.Name, key), func(r *lifecycle.Confirmation) bool {
		if r.Standing(now) && r.Digest == digest {
			have++
		}
		return true
	})
	return have, c.Expect
}

// MissingConsumers returns the required consumers that keep a gate of the version closed,
// ordered by name.
func (v *View) MissingConsumers(key lifecycle.KeyID, gate lifecycle.Gate, version uint64, now lifecycle.Instant) (out []ConsumerStatus) {
	for _, h := range v.RequiredOf(key, gate, version, now) {
		if h.Blocks() {
			out = append(out, h)
		}
	}
	return out
}

// RequiredOf returns the status of all required consumers of the key for a gate of the
// version, including those that have confirmed or are waived.
func (v *View) RequiredOf(key lifecycle.KeyID, gate lifecycle.Gate, version uint64, now lifecycle.Instant) (out []ConsumerStatus) {
	var want gateKIDs
	looked := false
	for _, c := range v.ConsumersOf(key) {
		if c.Class != lifecycle.Required {
			continue
		}
		if !looked {
			want, looked = v.gateKIDs(key, version), true
		}
		out = append(out, v.consumerStatus(c, key, gate, version, want, now))
	}
	return out
}

// StillTrusting is Holdouts for versions, whether or not they are revoked. Versions that were
// never published do not count.
func (v *View) StillTrusting(key lifecycle.KeyID, versions []uint64, now lifecycle.Instant) []ConsumerStatus {
	return v.StillTrustingKIDs(key, v.PublishedKIDs(key, versions), now)
}

// PublishedKIDs returns the kids of the versions that were ever published to verifiers.
func (v *View) PublishedKIDs(key lifecycle.KeyID, versions []uint64) (kids []string) {
	for _, n := range versions {
		kids = append(kids, v.gateKIDs(key, n).ever...)
	}
	return kids
}

// StillTrustingKIDs is StillTrusting for single instances.
func (v *View) StillTrustingKIDs(key lifecycle.KeyID, kids []string, now lifecycle.Instant) []ConsumerStatus {
	return v.Holdouts(Revoked{Key: key, KIDs: kids}, now)
}

// gateKIDs are the kids of a version that matter for its gates, in ascending order.
type gateKIDs struct {
	trusted  []string // verifiers must accept them now
	provable []string // those of trusted that can sign canaries
	ever     []string // published at any time
}

func (v *View) gateKIDs(key lifecycle.KeyID, number uint64) (g gateKIDs) {
	version := v.Version(key, number)
	if version == nil {
		return g
	}
	for _, i := range v.PublicKeys(version) {
		if i.PublishedAt == 0 {
			continue
		}
		g.ever = append(g.ever, i.KID)
		if i.InTrustSet(version) {
			g.trusted = append(g.trusted, i.KID)
		}
		if provable(version, i, v.Node(i.Node)) {
			g.provable = append(g.provable, i.KID)
		}
	}
	slices.Sort(g.trusted)
	slices.Sort(g.provable)
	slices.Sort(g.ever)
	return g
}

// Provable reports whether the instance can sign canaries: it is published and not retired,
// its key pair exists, and its node may use it. No proof is required for other instances.
func (v *View) Provable(i *lifecycle.Instance) bool {
	return provable(v.Version(i.Key, i.Version), i, v.Node(i.Node))
}

func provable(v *lifecycle.Version, i *lifecycle.Instance, n *lifecycle.Node) bool {
	return v != nil && i != nil && n != nil && (v.State == lifecycle.PreActivation || v.State == lifecycle.Active) &&
		i.Condition == lifecycle.Ready && i.InTrustSet(v) && n.Signs() && n.SealedFor(i.Key) == nil
}

// consumerStatus returns the status of one consumer.
func (v *View) consumerStatus(c *lifecycle.Consumer, key lifecycle.KeyID, gate lifecycle.Gate, version uint64, want gateKIDs, now lifecycle.Instant) ConsumerStatus {
	h := ConsumerStatus{Consumer: c, Expect: c.Expect, Waiver: c.Waiver(key, version, gate, now)}
	known, counts := false, false
	ascend(v.hot, TableConfirmations, confirmationPrefix(c.Name, key), func(r *lifecycle.Confirmation) bool {
		known, h.LastAt = true, max(h.LastAt, r.At)
		if !r.Standing(now) {
			return true
		}
		counts = true
		switch {
		case gate == lifecycle.GateActivate:
			if len(want.trusted) > 0 && contains(r.KIDs, want.trusted) && contains(r.Proven, want.provable) {
				h.Have++
			} else if h.Probe == "" {
				h.Probe = probeObstacle(r, want, c.TestIdentity != nil && v.Key(key).Purpose.SignsTokens())
			}
		case slices.ContainsFunc(want.ever, func(kid string) bool { return listed(r.KIDs, kid) }):
			h.Still++
		case r.Reported().Files == lifecycle.NoFiles: // a probe does not list every key that the service has
		case v.isBehind(r, version):
			h.Behind++
		default:
			h.Have++
		}
		return true
	})
	h.Lapsed = known && !counts
	return h
}

// isBehind reports whether r may predate a version, and so does not show that the verifier has dropped it.
// A later version in r is proof. An empty report is proof only if there is no later version to load, and the
// verifier dropped its keys after the publication: an agent that is stuck repeats its earlier report.
func (v *View) isBehind(r *lifecycle.Confirmation, version uint64) bool {
	if ver := v.Version(r.Key, version); ver != nil && len(r.KIDs) == 0 {
		hasSuccessor := slices.ContainsFunc(v.Versions(r.Key), func(other *lifecycle.Version) bool {
			return other.Number > version && other.InTrustSet()
		})
		return hasSuccessor || r.At < ver.DeactivatedAt || r.FirstAt < ver.PublishedAt
	}
	return !slices.ContainsFunc(r.KIDs, func(kid string) bool {
		later := v.VersionByKID(kid)
		return later != nil && later.Key == r.Key && later.Number > version
	})
}

// contains reports whether an ascending list has all elements of some.
func contains(list, some []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !listed(list, s) })
}

func listed(list []string, s string) bool {
	_, found := slices.BinarySearchFunc(list, s, strings.Compare)
	return found
}
