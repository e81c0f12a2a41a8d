package consumer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/rehearsal"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// WhyUntestable explains why a machine cannot become tested for a revocation. It returns "" if the
// cluster has the samples for that, or an automatic test is coming.
func (s *Service) WhyUntestable(ctx context.Context, v *state.View, r state.Revoked, m state.Verifier) (string, error) {
	if why := cmp.Or(r.Untestable, m.Untestable); why != "" {
		return why, nil
	}
	if slices.Contains(v.SiblingIssuers(r), m.Key) {
		return fmt.Sprintf("a consumer of another CA under the same root gets no samples of %s, unless it is registered for that too", r.Key), nil
	}
	key := v.Key(m.Key)
	set, err := s.Samples.Select(ctx, s.Ledger.View, key, nil, s.now())
	if err != nil {
		return "", err
	}
	var offered []lifecycle.ProbedSample
	for _, sample := range set.Samples {
		id := ProbedSample{KID: sample.KID}
		if sample.Certificate != nil {
			id.Serial = sample.Serial.String()
		}
		causes, _, err := revocationsOf(v, id)
		if err != nil {
			return "", err
		}
		offered = append(offered, causes[:min(len(causes), 1)]...)
	}
	untested := v.UntestedKIDs(r, m, v.Clock())
	if len(untested) == 0 {
		return "the CA has no valid certificate, so there is nothing to test", nil
	}
	for _, kid := range untested {
		hasSample := slices.ContainsFunc(offered, func(s lifecycle.ProbedSample) bool { return r.IsTestedBy(s, kid) })
		switch name := m.Consumer.Name; {
		case rehearsal.Applies(v, name, m.Key, kid):
			// A probe that logs in cannot offer the certificates of others.
			if hasSample && len(v.TestIdentity(name).PublicKey) == 0 {
				continue
			}
			if why := v.WhyTestsHaveOtherURLs(r, name, s.now()); why != "" {
				return why, nil
			}
			if why, err := rehearsal.WhyNoTest(v, v.TestSeries(m.Key, name, kid), r.CertIndex, s.now()); why != "" || err != nil {
				return why, err
			}
		case hasSample:
		case r.CertIndex != 0:
			return "no stored, unexpired client certificate of the same CA key was revoked with it or later", nil
		case key.Purpose.HasSamples():
			return fmt.Sprintf("key pair %s has no sample: it was revoked before a node signed one, or only certifies the consumer's key", kid), nil
		default:
			return fmt.Sprintf("CA key %s has no stored, valid client certificate to offer", kid), nil
		}
	}
	return "", nil
}
