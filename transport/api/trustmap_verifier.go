package api

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// trustStates is ordered the least safe first.
var trustStates = []wire.TrustState{wire.TrustRevoked, wire.TrustOutdated, wire.TrustUnknown, wire.TrustLoaded, wire.TrustTested}

func lessSafe(a, b wire.TrustVerifier) wire.TrustVerifier {
	if slices.Index(trustStates, b.State) < slices.Index(trustStates, a.State) {
		return b
	}
	return a
}

type verifiedKey struct {
	consumer string
	key      lifecycle.KeyID
}

// A verifierSummary reduces all machines and revocations to one state for each consumer and key. It must
// not be cached across requests, or a verifier would look safe just after a revocation.
type verifierSummary struct {
	view    *state.View
	now     lifecycle.Instant
	checked map[lifecycle.KeyID]bool // keys whose revocations are in worst
	worst   map[verifiedKey]wire.TrustVerifier

	untestable map[uint64]string // caches whyUntestable, by log index
}

func newVerifierSummary(v *state.View, now lifecycle.Instant) *verifierSummary {
	s := &verifierSummary{view: v, now: now, checked: map[lifecycle.KeyID]bool{}, worst: map[verifiedKey]wire.TrustVerifier{},
		untestable: map[uint64]string{}}
	for _, is := range v.Issuers() { // their revocations also concern the verifiers of other keys
		s.checkRevocations(is.Name)
	}
	return s
}

// stateOf returns a consumer's state for a key whose published trust set has this digest.
func (s *verifierSummary) stateOf(con *lifecycle.Consumer, key lifecycle.KeyID, digest string) wire.TrustVerifier {
	s.checkRevocations(key)
	worst, hasRevocations := s.worst[verifiedKey{con.Name, key}]
	if !hasRevocations {
		worst.State = wire.TrustLoaded
	}
	reported := 0
	for _, row := range s.view.ConfirmationsOf(con.Name, key) {
		deleted := con.Ephemeral && !row.Standing(s.now)
		if row.RetiredAt != 0 || deleted {
			continue
		}
		reported++
		if fault, why := reportFault(row, digest, s.now); fault != "" {
			worst = lessSafe(wire.TrustVerifier{State: fault, Detail: row.Instance + ": " + why}, worst)
		}
	}
	if reported < con.Expect {
		worst = lessSafe(wire.TrustVerifier{State: wire.TrustUnknown, Detail: fmt.Sprintf("%d of %d machines have reported", reported, con.Expect)}, worst)
	}
	return worst
}

// reportFault returns "" if a machine's report shows that it has the current keys.
func reportFault(row *lifecycle.Confirmation, digest string, now lifecycle.Instant) (fault wire.TrustState, why string) {
	switch probe := row.Reported().Probe; {
	case probe != nil && len(probe.Accepted) > 0:
		return wire.TrustRevoked, probeText(probe)
	case !row.Standing(now):
		return wire.TrustUnknown, "its report has expired"
	case probe.Failed():
		return wire.TrustUnknown, "its probe is inconclusive"
	case probe != nil && len(probe.RefusedKeys)+len(probe.Withdrawn) > 0:
		return wire.TrustOutdated, probeText(probe)
	case row.Digest != digest:
		return wire.TrustOutdated, "it has not confirmed the current keys"
	case row.Weak:
		return wire.TrustUnknown, "it fetched the keys, but has not confirmed that it loaded them"
	}
	return "", ""
}

// checkRevocations covers a key's own revocations, and the last change to each of its revocation lists.
func (s *verifierSummary) checkRevocations(key lifecycle.KeyID) {
	if s.checked[key] {
		return
	}
	s.checked[key] = true
	for _, r := range s.view.KeyRevocations(key) {
		s.record(r.Revoked, "a revoked key of "+string(key))
	}
	for _, ver := range s.view.Versions(key) {
		for _, i := range s.view.PublicKeys(ver) {
			if index := s.view.CertTally(i.KID).RevokedIndex; index != 0 && i.InTrustSet(ver) {
				s.record(state.Revoked{Key: key, KIDs: []string{i.KID}, At: s.now, CertIndex: index}, "the last change to the revocation list of "+string(key))
			}
		}
	}
}

// record adds the machines that a revocation concerns.
func (s *verifierSummary) record(r state.Revoked, subject string) {
	missed := sync.OnceValue(func() wire.TrustState { return s.stateIfMissed(r) })
	for _, m := range s.view.Verifiers(r, s.now) {
		if m.State == lifecycle.VerifierTested && r.CertIndex != 0 {
			if why := s.whyUntestable(r.CertIndex); why != "" {
				m.State, m.Detail = lifecycle.VerifierLoaded, why
			}
		}
		found := wire.TrustVerifier{State: wire.TrustUnknown, Detail: fmt.Sprintf("%s, for %s: %s", cmp.Or(m.Instance, m.Consumer.Name), subject, m.Detail)}
		switch m.State {
		case lifecycle.VerifierTrusts:
			found.State = missed()
		case lifecycle.VerifierLoaded:
			found.State = wire.TrustLoaded
		case lifecycle.VerifierTested:
			found = wire.TrustVerifier{State: wire.TrustTested}
		case lifecycle.VerifierExcused:
			continue // the machine is gone
		case lifecycle.VerifierSilent: // stays unknown
		}
		id := verifiedKey{m.Consumer.Name, m.Key}
		if earlier, ok := s.worst[id]; ok {
			found = lessSafe(earlier, found)
		}
		s.worst[id] = found
	}
}

// whyUntestable may parse every certificate that a log entry revoked, so it is called only for a machine
// that would otherwise be tested.
func (s *verifierSummary) whyUntestable(index uint64) string {
	why, cached := s.untestable[index]
	if !cached {
		why = whyCertificatesUntestable(s.view, index, func(*state.Leaf) bool { return true })
		s.untestable[index] = why
	}
	return why
}

// stateIfMissed returns the state of a machine that lacks r. A revocation list also changes when a
// hold is released, which only the log can tell from a revocation.
func (s *verifierSummary) stateIfMissed(r state.Revoked) wire.TrustState {
	if r.CertIndex == 0 {
		return wire.TrustRevoked
	}
	revokes := false
	err := eachLeafOf(s.view, r.CertIndex, func(l *state.Leaf) { revokes = revokes || l.Kind == state.EventCertRevoked })
	if revokes || err != nil {
		return wire.TrustRevoked
	}
	return wire.TrustOutdated
}
