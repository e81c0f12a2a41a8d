package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TrustState summarizes a verifier's states for all revocations. The API uses the same values.
type TrustState string

// The values of TrustState, the least safe first.
const (
	TrustRevoked  TrustState = "trusts"   // it accepts a revoked key or certificate
	TrustOutdated TrustState = "outdated" // it lacks the current keys or revocation lists
	TrustUnknown  TrustState = "unknown"  // its reports do not show what it accepts
	TrustLoaded   TrustState = "loaded"   // its files are current
	TrustTested   TrustState = "tested"   // its running service also rejects what is revoked
)

var trustStates = []TrustState{TrustRevoked, TrustOutdated, TrustUnknown, TrustLoaded, TrustTested}

// Trust is a state and its cause.
type Trust struct {
	State  TrustState
	Detail string // one sentence; may be empty for TrustLoaded and TrustTested
}

// lessSafe prefers a if both have the same state. The zero Trust yields to any other.
func lessSafe(a, b Trust) Trust {
	if a.State == "" || (b.State != "" && slices.Index(trustStates, b.State) < slices.Index(trustStates, a.State)) {
		return b
	}
	return a
}

// KeyTrust is the least safe state of a consumer's machines for one of its keys.
type KeyTrust struct {
	Trust
	Machines map[string]Trust // by instance, without the machines that are retired or deleted
}

// ConsumerTrust is the least safe state of a consumer for all its keys.
type ConsumerTrust struct {
	Trust
	Keys     map[lifecycle.KeyID]KeyTrust
	Trusting int // the number of machines in the state TrustRevoked
}

// Acceptance tells who still accepts what is revoked. It evaluates each key when it is first needed. It
// serves one request, and is not safe for concurrent use.
type Acceptance struct {
	// WhyUntestable is sample.WhyUntestable. If it is nil, no machine is tested for a certificate.
	WhyUntestable func(raw []byte) string
	// Hidden selects the keys that the caller may not read. Their verifiers are unknown, and no text
	// contains their names. It may be nil.
	Hidden func(lifecycle.KeyID) bool

	cluster       Cluster
	checked       map[lifecycle.KeyID]bool
	worst         map[machineID]Trust
	trusted       map[string][]reportedTrust // by consumer
	overdueBefore func() uint64              // see firstIndexInGrace
	revokedLinks  func() (map[lifecycle.KeyID][]revokedLink, error)

	// These are the inputs of Uncounted.
	hasRevocations bool
	revokedCAs     []state.Revoked
	unreadable     error
}

// machineID has an empty instance for the expected machines that have not reported.
type machineID struct {
	consumer string
	key      lifecycle.KeyID
	instance string
}

// StillAccepting answers the question "who still accepts what is revoked?" for all revocations of keys and
// certificates. It folds state.View.Verifiers, which answers it for one revocation, and is never less
// alarming than that, except that it ignores expired certificates.
func (c Cluster) StillAccepting() *Acceptance {
	return &Acceptance{cluster: c, worst: map[machineID]Trust{}, trusted: map[string][]reportedTrust{},
		overdueBefore: sync.OnceValue(func() uint64 { return firstIndexInGrace(c.View, c.Now) }),
		revokedLinks:  sync.OnceValues(c.revokedLinks)}
}

// Consumer returns the state of a consumer. digests has the digest of the published trust set of each of its keys.
func (a *Acceptance) Consumer(con *lifecycle.Consumer, digests map[lifecycle.KeyID]string) ConsumerTrust {
	out := ConsumerTrust{Keys: map[lifecycle.KeyID]KeyTrust{}}
	trusting := map[string]bool{}
	for _, key := range con.Keys {
		k := a.Key(con, key, digests[key])
		out.Keys[key] = k
		out.Trust = lessSafe(out.Trust, k.Trust)
		for instance, machine := range k.Machines {
			if machine.State == TrustRevoked {
				trusting[instance] = true
			}
		}
	}
	out.State = cmp.Or(out.State, TrustUnknown)
	out.Trusting = len(trusting)
	return out
}

// Key returns a consumer's state for one of its keys, whose published trust set has this digest.
func (a *Acceptance) Key(con *lifecycle.Consumer, key lifecycle.KeyID, digest string) KeyTrust {
	if con.RetiredAt != 0 {
		return KeyTrust{Trust: Trust{TrustUnknown, "the consumer is retired, so it no longer reports"}}
	}
	if a.isHidden(key) {
		return KeyTrust{Trust: Trust{TrustUnknown, "your roles do not cover this key"}}
	}
	a.checkIssuers()
	a.check(key)
	published := sync.OnceValue(func() publishedCAs { return a.publishedCAs(key) })
	out, now := KeyTrust{Machines: map[string]Trust{}}, a.cluster.Now
	for _, row := range a.cluster.View.ConfirmationsOf(con.Name, key) {
		if isGone(con, row, now) {
			continue
		}
		machine := a.worst[machineID{con.Name, key, row.Instance}]
		hasCurrentKeys := row.Digest == digest || (row.Reported().Files == lifecycle.CRLFiles && published().areLoadedBy(row))
		if fault, why := reportFault(row, hasCurrentKeys, now); fault != "" {
			machine = lessSafe(Trust{fault, row.Instance + ": " + why}, machine)
		}
		machine.State = cmp.Or(machine.State, TrustLoaded)
		out.Machines[row.Instance] = machine
		out.Trust = lessSafe(out.Trust, machine)
	}
	if reported := len(out.Machines); reported < con.Expect {
		out.Trust = lessSafe(Trust{TrustUnknown, fmt.Sprintf("%d of %d machines have reported", reported, con.Expect)}, out.Trust)
	}
	out.Trust = lessSafe(out.Trust, a.worst[machineID{con.Name, key, ""}])
	out.State = cmp.Or(out.State, TrustUnknown)
	return out
}

func (a *Acceptance) isHidden(key lifecycle.KeyID) bool { return a.Hidden != nil && a.Hidden(key) }

// nameOf returns the name of a key for the caller. Only the revocations of a CA concern the verifiers of other keys.
func (a *Acceptance) nameOf(key lifecycle.KeyID) string {
	if a.isHidden(key) {
		return "another CA"
	}
	return string(key)
}

// publishedCAs tells for each kid in an issuer's trust set whether its chain is revoked or on hold.
type publishedCAs map[string]bool

func (a *Acceptance) publishedCAs(key lifecycle.KeyID) publishedCAs {
	view, cas := a.cluster.View, publishedCAs{}
	for _, ver := range view.Versions(key) {
		for _, i := range view.PublicKeys(ver) {
			if i.InTrustSet(ver) {
				ca := view.CACertByKID(i.KID)
				cas[i.KID] = ca != nil && view.RevokedInChain(ca) != nil
			}
		}
	}
	return cas
}

// areLoadedBy reports whether a machine accepts exactly these CAs, except revoked ones. Those stay in the
// trust set while their keys are not revoked, but a machine with current CRLs rejects them.
func (cas publishedCAs) areLoadedBy(row *lifecycle.Confirmation) bool {
	for kid, revoked := range cas {
		if !revoked && !slices.Contains(row.KIDs, kid) {
			return false
		}
	}
	return !slices.ContainsFunc(row.KIDs, func(kid string) bool {
		_, published := cas[kid]
		return !published
	})
}

// isGone reports whether a machine was retired, or was ephemeral and has stopped reporting.
func isGone(con *lifecycle.Consumer, row *lifecycle.Confirmation, now lifecycle.Instant) bool {
	return row.RetiredAt != 0 || (con.Ephemeral && !row.Standing(now))
}

// reportFault returns "" if a machine's report shows that it has the current keys.
func reportFault(row *lifecycle.Confirmation, hasCurrentKeys bool, now lifecycle.Instant) (fault TrustState, why string) {
	unexpired := func(s lifecycle.ProbedSample) bool { return !sampleExpired(s, now) }
	switch probe := row.Reported().Probe; {
	case probe != nil && slices.ContainsFunc(probe.Accepted, unexpired):
		return TrustRevoked, ProbeText(probe)
	case !row.Standing(now):
		return TrustUnknown, "its report has expired"
	case row.Reported().ProbeContradictsFiles(), probe.Failed() && row.Reported().Files == lifecycle.NoFiles && len(row.KIDs) == 0:
		return TrustUnknown, "its probe is inconclusive"
	case probe != nil && len(probe.RefusedKeys)+len(probe.Withdrawn) > 0:
		return TrustOutdated, ProbeText(probe)
	case !hasCurrentKeys:
		return TrustOutdated, "it has not confirmed the current keys"
	case row.Weak:
		return TrustUnknown, "it fetched the keys, but has not confirmed that it loaded them"
	}
	return "", ""
}

func sampleExpired(s lifecycle.ProbedSample, now lifecycle.Instant) bool {
	return s.NotAfter != 0 && now > s.NotAfter
}

// checkIssuers checks every issuer, because its revocations also concern the consumers of other keys.
func (a *Acceptance) checkIssuers() {
	if a.checked != nil {
		return
	}
	a.checked = map[lifecycle.KeyID]bool{}
	for _, is := range a.cluster.View.Issuers() {
		a.check(is.Name)
	}
}

// check records the state of each machine for the revocations of a key, and of the certificates that it signed.
func (a *Acceptance) check(key lifecycle.KeyID) {
	if a.checked[key] {
		return
	}
	a.checked[key] = true
	view := a.cluster.View
	for _, r := range view.KeyRevocations(key) {
		machines := a.record(r.Revoked, "a revoked key of "+a.nameOf(key))
		a.noteTrusted(TrustedRevocation{Key: key}, machines)
		if view.Issuer(key) != nil {
			a.revokedCAs = append(a.revokedCAs, r.Revoked)
		}
	}
	for _, r := range a.certificateRevocations(key) {
		machines := a.record(r, "a revoked certificate of "+a.nameOf(key))
		if slices.ContainsFunc(machines, func(m state.Verifier) bool { return m.State == lifecycle.VerifierTrusts }) {
			a.noteTrustedCertificates(key, r.KIDs[0])
		}
	}
	for _, ver := range view.Versions(key) {
		for _, i := range view.PublicKeys(ver) {
			if index := view.CertTally(i.KID).LastRealChange(); index != 0 && i.InTrustSet(ver) {
				a.recordOutdated(listRevocation(key, i.KID, index, a.cluster.Now))
			}
		}
	}
}

// record adds the machines that a revocation concerns, and returns them.
func (a *Acceptance) record(r state.Revoked, subject string) []state.Verifier {
	a.hasRevocations = true
	hidden := a.isHidden(r.Key)
	machines, untestable := a.machines(r)
	r.Untestable = untestable.why
	for _, m := range machines {
		if hidden { // the cause may contain the key's name
			m.Detail = "your roles do not cover that CA"
		}
		found := Trust{State: TrustUnknown, Detail: cmp.Or(m.Instance, m.Consumer.Name) + ", for " + subject + ": " + m.Detail}
		switch m.State {
		case lifecycle.VerifierTrusts:
			found = Trust{TrustRevoked, m.Instance + " trusts " + subject + ": " + m.Detail}
		case lifecycle.VerifierLoaded:
			found.State = TrustLoaded
			if !hidden && untestable.serial != "" && asConcerns(r, m.Consumer).Untestable != "" {
				found.Detail = fmt.Sprintf("%s, for %s (serial %s): %s", m.Instance, subject, untestable.serial, m.Detail)
			}
		case lifecycle.VerifierTested:
			found = Trust{State: TrustTested}
		case lifecycle.VerifierExcused:
			continue // the machine is gone
		case lifecycle.VerifierSilent: // stays unknown
		}
		a.add(m, found)
	}
	return machines
}

// machines returns the state of each machine, including the effect of certificates that a probe cannot test.
func (a *Acceptance) machines(r state.Revoked) ([]state.Verifier, obstacle) {
	machines := a.cluster.View.ActiveVerifiers(r, a.cluster.Now)
	if !slices.ContainsFunc(machines, func(m state.Verifier) bool { return m.State == lifecycle.VerifierTested }) {
		return machines, obstacle{}
	}
	untestable, groups := a.whyUntestable(r)
	if untestable.why == "" && len(groups) == 0 {
		return machines, obstacle{}
	}
	r.Untestable = untestable.why
	for _, g := range groups {
		g.Index = min(g.Index, r.CertIndex) // the list can be newer than r, which can also be about one CA certificate
		r.URLGroups = append(r.URLGroups, g)
	}
	return a.cluster.View.ActiveVerifiers(r, a.cluster.Now), untestable
}

// recordOutdated adds the machines that lack the last change to a list, such as the release of a hold.
func (a *Acceptance) recordOutdated(lastChange state.Revoked) {
	for _, m := range a.cluster.View.ActiveVerifiers(lastChange, a.cluster.Now) {
		if m.State == lifecycle.VerifierTrusts {
			a.add(m, Trust{TrustOutdated, m.Instance + " lacks the last change to the revocation list of " + a.nameOf(lastChange.Key)})
		}
	}
}

func (a *Acceptance) add(m state.Verifier, found Trust) {
	id := machineID{m.Consumer.Name, m.Key, m.Instance}
	a.worst[id] = lessSafe(a.worst[id], found)
}

// whyUntestable may parse every certificate on a list, so it is called only for a machine that would
// otherwise be tested. It also returns their revocation URLs.
func (a *Acceptance) whyUntestable(r state.Revoked) (obstacle, state.URLGroups) {
	if r.CertIndex == 0 {
		return obstacle{}, nil
	}
	unread := obstacle{why: "the revoked certificates were not read, so a probe may be unable to test them"}
	if a.WhyUntestable == nil {
		return unread, nil
	}
	list, err := a.cluster.Lists.read(a.cluster, r.KIDs[0], a.WhyUntestable)
	if err != nil {
		return unread, nil
	}
	switch {
	case a.cluster.Now <= list.untestable.until:
		return list.untestable, list.urlGroups
	case a.cluster.Now <= list.alsoForServers.until:
		return list.alsoForServers, list.urlGroups
	}
	return obstacle{}, list.urlGroups
}

// Uncounted returns a warning for each kind of verifier whose state is missing from the results so far.
// consumers are those that the caller shows. The warnings name no other consumer.
func (a *Acceptance) Uncounted(consumers []*lifecycle.Consumer) (warnings []string) {
	a.checkIssuers()
	view := a.cluster.View
	if a.hasRevocations {
		warnings = append(warnings, "verifiers that are not registered are not counted, and may still accept what is revoked: register them with chancery consumer register")
	}
	omitted := map[string]bool{}
	for _, r := range a.revokedCAs {
		if view.OmitsSiblings(r, a.cluster.Now) {
			omitted[a.nameOf(r.Key)] = true
		}
	}
	if len(omitted) > 0 {
		warnings = append(warnings, fmt.Sprintf("some verifiers of other CAs under the same root are not counted, and may accept the revoked CA keys of %s until they load the root's CRL: "+
			"chancery report revocations --verifiers", shortList(slices.Sorted(maps.Keys(omitted)))))
	}
	var withoutList []string
	for _, con := range consumers {
		if con.RetiredAt == 0 && a.reportsNoList(con) {
			withoutList = append(withoutList, con.Name)
		}
	}
	if len(withoutList) > 0 {
		warnings = append(warnings, fmt.Sprintf("machines of %s report no CRL or KRL, so only a probe can show that they reject a revoked certificate: "+
			"use chancery consumer run with --format crl or --format ssh", shortList(withoutList)))
	}
	if a.unreadable != nil {
		warnings = append(warnings, "some revocations cannot be read, so every change to a revocation list counts as one: "+a.unreadable.Error())
	}
	return warnings
}

// reportsNoList reports whether a machine that verifies the certificates of a CA has reported no CRL or KRL.
func (a *Acceptance) reportsNoList(con *lifecycle.Consumer) bool {
	view := a.cluster.View
	return slices.ContainsFunc(view.Confirmations(con.Name), func(row *lifecycle.Confirmation) bool {
		report := row.Reported()
		hasList := report.Files == lifecycle.CRLFiles || report.List("") != nil
		return !hasList && !isGone(con, row, a.cluster.Now) && con.Lists(row.Key) && signsCertificates(view.Key(row.Key))
	})
}
