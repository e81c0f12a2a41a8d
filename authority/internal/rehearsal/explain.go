package rehearsal

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Applies reports whether a consumer has a test identity, and kid is a key pair of one of its CAs.
func Applies(v *state.View, consumer string, key lifecycle.KeyID, kid string) bool {
	version := v.VersionByKID(kid)
	if version == nil || version.Key != key || v.TestIdentity(consumer) == nil || !v.Consumer(consumer).Lists(key) {
		return false
	}
	purpose := v.Key(key).Purpose
	return purpose == lifecycle.ForCertificate || purpose == lifecycle.ForSSH
}

// WhyNoTest explains why a consumer's test certificates cannot test a revocation, or returns "" if they have
// or will. certIndex is the entry that revoked certificates of the series' CA key, or 0 if that key is revoked.
func WhyNoTest(v *state.View, s *lifecycle.TestSeries, certIndex uint64, now lifecycle.Instant) (string, error) {
	if why := testgrant.WhyUnusable(v, s.Consumer, s.Key); why != "" {
		return why, nil
	}
	p := planner{view: v, now: now}
	if certIndex == 0 || !IsTrusted(v, s.KID, now) {
		if stockOf(v, s, now).hasControl {
			return "", nil
		}
		return fmt.Sprintf("CA key %s has no valid test certificate for %s, and cannot issue one", s.KID, s.Consumer), nil
	}
	last := s.LastOffer(v.TestIdentity(s.Consumer).Index)
	why := afterRevocation
	switch {
	case last == nil || last.OfferedIndex < certIndex || now > last.NotAfter:
		if v.CertTally(s.KID).CompromiseIndex >= certIndex {
			why = afterCompromise
		}
	case last.IsOffered() || s.Misses == 0:
		return "", nil
	case s.Misses > maxRetries:
		return fmt.Sprintf("no machine of %s accepted its last %d test certificates: check that the service admits its test identity; the next test is at midnight UTC", s.Consumer, s.Misses), nil
	default:
		why = retry
	}
	if s.Listed() >= maxListed[why] {
		return fmt.Sprintf("%s has %d test certificates on the revocation list, so it has only daily tests until some expire", s.Consumer, s.Listed()), nil
	}
	if p.spareFor(why, s, last) != nil {
		return "", nil
	}
	if refusal, err := v.WhyProbeKeyRefused(s.Consumer, s.Key); refusal != "" || err != nil {
		return fmt.Sprintf("the probe key of %s cannot be certified (%s): run chancery consumer register %[1]s --again, and enrol it with --probe-key", s.Consumer, refusal), err
	}
	if !slices.ContainsFunc(v.InstancesByKID(s.KID), func(i *lifecycle.Instance) bool { return Issues(v, i.Node, s.Key, s.KID) }) {
		return fmt.Sprintf("CA key %s no longer issues, and the test certificates that it issued for %s have run out", s.KID, s.Consumer), nil
	}
	return whyRefused(v, s, now)
}

// whyRefused drafts a control to learn whether the limits of an X.509 CA forbid the test identity.
func whyRefused(v *state.View, s *lifecycle.TestSeries, now lifecycle.Instant) (string, error) {
	row := v.CACertByKID(s.KID)
	if row == nil || stockOf(v, s, now).hasControl {
		return "", nil
	}
	chains, err := calimits.Graph{View: v, Now: now}.Chains(row)
	if err != nil {
		return "", err
	}
	ca, err := chains[0].NewCA(v, v.Key(s.Key).Alg, pki.Links{})
	if err != nil {
		return "", err
	}
	profile := pki.TestProfile(lifecycle.ForCertificate, lifecycle.TestControl)
	if _, refusal := ca.DraftTest(v.TestIdentity(s.Consumer), profile, lifecycle.NewSerial(now, [13]byte{})); refusal != nil {
		return fmt.Sprintf("%s cannot certify the test identity of %s (%v): change it with chancery consumer register %[2]s --replace --probe-as NAME", s.Key, s.Consumer, refusal), nil
	}
	return "", nil
}
