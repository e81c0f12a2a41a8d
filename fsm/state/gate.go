package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Gate says whether a version may pass a gate of its rotation, and what is missing.
type Gate struct {
	Open      bool
	OpensAt   lifecycle.Instant // when the waiting time ends; 0 = waiting alone does not open the gate
	Skip      *lifecycle.Skip   // somebody has opened it early; nil = nobody
	Confirmed bool              // gate withdraw: it is open because all required consumers have confirmed
	Holdouts  []ConsumerStatus  // required consumers that have not confirmed, by name; for gate withdraw, their confirmations would open it early

	// Uncertified are the nodes whose instance lacks a valid certificate that it needs. Only
	// the gate activate uses it, for issuers and for keys that name an issuer.
	Uncertified []*lifecycle.Node
}

// Gate decides whether the version may pass the gate at the time now. Apply and the
// leader's plan both use it.
func (v *View) Gate(k *lifecycle.Key, ver *lifecycle.Version, gate lifecycle.Gate, now lifecycle.Instant) Gate {
	if gate == lifecycle.GateActivate {
		return v.activateGate(k, ver, now)
	}
	return v.withdrawGate(k, ver, now)
}

// activateGate decides whether a published version may become active: its lead has passed,
// every required consumer has proven that it knows the version, and each signing node has
// the certificate that it needs. It ignores missing instances, which are checked elsewhere.
func (v *View) activateGate(k *lifecycle.Key, ver *lifecycle.Version, now lifecycle.Instant) (g Gate) {
	g.Skip = ver.Skips(lifecycle.GateActivate)
	if !needsCertificates(k, ver) {
		g.Open = true
		return g
	}
	if ver.PublishedAt == 0 {
		return g
	}
	g.Uncertified = v.uncertified(k.ID, ver.Number, now)
	if !ver.Gated() {
		g.Open = len(g.Uncertified) == 0
		return g
	}
	g.OpensAt = v.knownSince(k.ID, ver).Add(v.Lead(k, now))
	if k.Policy.ConfirmActivate {
		g.Holdouts = v.MissingConsumers(k.ID, lifecycle.GateActivate, ver.Number, now)
	}
	g.Open = now >= g.OpensAt && len(g.Holdouts) == 0 && len(g.Uncertified) == 0
	return g
}

// Lead returns how long a new key pair of k must be published before it signs. It is zero for an
// issuing CA that cannot issue: waiting would only prolong the outage, and verifiers receive the
// CA certificate with each leaf. A new root must reach the trust stores first.
func (v *View) Lead(k *lifecycle.Key, now lifecycle.Instant) lifecycle.Milliseconds {
	is := v.Issuer(k.ID)
	if is == nil || is.Kind == lifecycle.RootIssuer || v.Cluster().Format < command.Format6 {
		return k.Policy.Lead
	}
	for _, ver := range v.Versions(k.ID) {
		// A suspension or a quarantine can be lifted, so it does not make a key pair unusable.
		if ver.State != lifecycle.Active && (ver.State != lifecycle.Suspended || ver.SuspendedFrom != lifecycle.Active) {
			continue
		}
		for _, i := range v.Instances(k.ID, ver.Number) {
			n, ca := v.Node(i.Node), v.CACert(k.ID, ver.Number, i.Node)
			if i.Condition == lifecycle.Ready && i.AdmittedAt != 0 && n != nil && n.Status != lifecycle.Removed &&
				ca != nil && !permanent(ca.Revocation) && now < ca.NotAfter {
				return k.Policy.Lead
			}
		}
	}
	return 0
}

// needsCertificates reports whether a version waits for the certificates of its instances.
// The first version of an issuer does not: nobody knows the issuer yet.
func needsCertificates(k *lifecycle.Key, v *lifecycle.Version) bool {
	return v.Gated() || k.Issuer != "" && !v.Emergency && v.Skips(lifecycle.GateActivate) == nil
}

// knownSince returns the time since when verifiers can know a version: its publication, or
// for an issuer the time when its last CA certificate and the CRLs were available. Servers
// load these files from time to time, and reject certificates of an unknown CA.
func (v *View) knownSince(key lifecycle.KeyID, ver *lifecycle.Version) lifecycle.Instant {
	since := ver.PublishedAt
	if v.Cluster().Format < command.Format4 || v.Issuer(key) == nil {
		return since
	}
	for _, i := range v.Instances(key, ver.Number) {
		if ca := v.CACert(key, ver.Number, i.Node); ca != nil && i.Condition == lifecycle.Ready {
			since = max(since, ca.BoundAt)
		}
	}
	return since
}

// uncertified returns the signing nodes whose ready instance of a version has no valid
// certificate, if the key needs one.
func (v *View) uncertified(key lifecycle.KeyID, version uint64, now lifecycle.Instant) (nodes []*lifecycle.Node) {
	issues := v.Issuer(key) != nil
	if !issues && v.Key(key).Issuer == "" {
		return nil
	}
	for _, i := range v.Instances(key, version) {
		certified := i.Certified(now)
		if issues {
			ca := v.CACert(key, version, i.Node)
			certified = ca != nil && ca.Revocation == nil && now < ca.NotAfter
		}
		if n := v.Node(i.Node); i.Condition == lifecycle.Ready && n != nil && n.Signs() && !certified {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// withdrawGate decides whether a deactivated version may leave the trust set: its verify
// window has passed, or all required consumers have confirmed that they no longer use it.
func (v *View) withdrawGate(k *lifecycle.Key, ver *lifecycle.Version, now lifecycle.Instant) (g Gate) {
	g.Skip = ver.Skips(lifecycle.GateWithdraw)
	if k.Policy.VerifyWindow > 0 {
		g.OpensAt = ver.DeactivatedAt.Add(k.Policy.VerifyWindow)
	}
	if k.Policy.ConfirmWithdraw {
		all := v.RequiredOf(k.ID, lifecycle.GateWithdraw, ver.Number, now)
		for _, h := range all {
			if h.Blocks() {
				g.Holdouts = append(g.Holdouts, h)
			}
		}
		g.Confirmed = len(all) > 0 && len(g.Holdouts) == 0
	}
	g.Open = g.Skip != nil || g.Confirmed || g.OpensAt != 0 && now >= g.OpensAt
	return g
}

// view returns the state including the changes of this entry so far.
func (x *tx) view() *View { return NewView(&Root{hot: x.freeze()}, nil) }

func (x *tx) gate(k *lifecycle.Key, v *lifecycle.Version, gate lifecycle.Gate) Gate {
	g := x.view().Gate(k, v, gate, x.clock)
	if gate == lifecycle.GateWithdraw && x.Cluster().Format < command.Format9 && onlyBehind(g.Holdouts) {
		g.Open, g.Confirmed, g.Holdouts = true, true, nil
	}
	return g
}

// onlyBehind reports whether there are holdouts, and all would have confirmed if the instances that are
// behind counted, as they did before format 9.
func onlyBehind(holdouts []ConsumerStatus) bool {
	return len(holdouts) > 0 && !slices.ContainsFunc(holdouts, func(h ConsumerStatus) bool {
		h.Have += h.Behind
		return h.Blocks()
	})
}

// namesOf joins the names of nodes for an error message.
func namesOf(nodes []*lifecycle.Node) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	return strings.Join(names, ", ")
}

// holdoutNames lists consumers with their owners for an error message.
func holdoutNames(holdouts []ConsumerStatus) string {
	const most = 5 // the sentence stays short; the gate's own answer has all of them
	var parts []string
	for i, h := range holdouts {
		if i == most {
			parts = append(parts, fmt.Sprintf("%d more", len(holdouts)-most))
			break
		}
		parts = append(parts, fmt.Sprintf("%s of %s (%d of %d instances)", h.Consumer.Name, h.Consumer.Owner, h.Have, h.Expect))
	}
	return strings.Join(parts, ", ")
}
