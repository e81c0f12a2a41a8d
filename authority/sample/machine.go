package sample

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxWithdrawn is enough for the last four rotations of a key on three nodes.
const maxWithdrawn = 12

// WithAccepted returns a set that also has the X.509 certificates that these machines have accepted.
// Otherwise later revocations would displace them, and no probe would offer them again. For an SSH CA, it
// keeps a certificate whose login they are known to have.
func (s *Set) WithAccepted(v *state.View, key *lifecycle.Key, machines []*lifecycle.Confirmation, subjectKeys [][]byte, now lifecycle.Instant) (*Set, error) {
	if key.Purpose == lifecycle.ForSSH {
		return s.withRejected(v, key, machines, now)
	}
	if key.Purpose != lifecycle.ForCertificate {
		return s, nil
	}
	serials := s.missingAccepted(machines, now)
	if len(serials) == 0 {
		return s, nil
	}
	rows, err := v.CertificatesOf(serials)
	if err != nil {
		return nil, err
	}
	search := newSearch(v, key, subjectKeys, now)
	set := &Set{Samples: slices.Clone(s.Samples), Controls: slices.Clone(s.Controls)}
	for _, row := range rows {
		if ca, sample := search.sampleOf(row); sample != nil {
			set.add(pair{sample, search.control(ca, sample)}, sample.revokedAt)
		}
	}
	set.sortAndLimit(maxSamples)
	return set, search.err
}

// missingAccepted returns up to maxCandidates accepted certificates that the set lacks.
func (s *Set) missingAccepted(machines []*lifecycle.Confirmation, now lifecycle.Instant) (serials []lifecycle.Serial) {
	seen := map[string]bool{"": true}
	for _, sample := range s.Samples {
		seen[sample.Serial.String()] = true
	}
	for _, m := range machines {
		if m.Reported().Probe == nil || m.RetiredAt != 0 {
			continue
		}
		for _, accepted := range m.Report.Probe.Accepted {
			expired := accepted.NotAfter != 0 && accepted.NotAfter < now
			if seen[accepted.Serial] || expired {
				continue
			}
			seen[accepted.Serial] = true
			if serial, err := lifecycle.ParseSerial(accepted.Serial); err == nil {
				serials = append(serials, serial)
			}
			if len(serials) == maxCandidates {
				return serials
			}
		}
	}
	return serials
}

// withRejected adds an SSH certificate that one of these machines has rejected, with its control. The latest
// revocation may concern a person without an account there, whose control would fail the whole probe.
func (s *Set) withRejected(v *state.View, key *lifecycle.Key, machines []*lifecycle.Confirmation, now lifecycle.Instant) (*Set, error) {
	search := newSearch(v, key, nil, now)
	set := &Set{Samples: slices.Clone(s.Samples), Controls: slices.Clone(s.Controls)}
	rows, err := v.CertificatesOf(rejectedSerials(machines))
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		ca, sample := search.sampleOf(row)
		if sample == nil {
			continue
		}
		if set.hasControlFor(sample) {
			break
		}
		if control := search.control(ca, sample); control != nil {
			set.Samples = slices.DeleteFunc(set.Samples, func(have Sample) bool { return have.Serial == sample.Serial })
			set.add(pair{sample, control}, sample.revokedAt)
			break
		}
	}
	set.sortAndLimit(maxSamples)
	return set, search.err
}

// rejectedSerials returns up to maxCandidates certificates that these machines have rejected.
func rejectedSerials(machines []*lifecycle.Confirmation) (serials []lifecycle.Serial) {
	for _, m := range machines {
		report := m.Reported()
		if report.Probe == nil || m.RetiredAt != 0 {
			continue
		}
		all := report.Probe.Rejected // only a report from before format 9 has these
		for _, e := range report.Endpoints {
			all = slices.Concat(all, e.Result.Rejected)
		}
		for _, rejected := range all {
			if serial, err := lifecycle.ParseSerial(rejected.Serial); err == nil && len(serials) < maxCandidates {
				serials = append(serials, serial)
			}
		}
	}
	return serials
}

func (s *Set) hasControlFor(sample *candidate) bool {
	return slices.ContainsFunc(s.Controls, func(control Sample) bool {
		cert, err := ParseCertificate(control.Certificate)
		return err == nil && cert.Controls(sample.cert)
	})
}

// sampleOf returns nil unless the probe can offer a certificate, and it or its CA is revoked. row may be nil.
func (s *search) sampleOf(row *lifecycle.Certificate) (*caKey, *candidate) {
	if row == nil || row.NotAfter < s.now.Add(minValidity) {
		return nil, nil
	}
	if len(s.subjectKeys) > 0 && !slices.ContainsFunc(s.subjectKeys, func(hash []byte) bool { return slices.Equal(hash, row.SPKIHash) }) {
		return nil, nil
	}
	for _, ca := range s.cas {
		if ca.kid == row.IssuerKID && (row.Revocation != nil || ca.revokedAt != 0) {
			return ca, s.candidate(ca, row)
		}
	}
	return nil, nil
}

// WithWithdrawn returns a set that also has the samples of the newest withdrawn key pairs, and of older
// ones that these machines still accept. A withdrawn CA key has no valid certificate to offer.
func (s *Set) WithWithdrawn(v *state.View, key *lifecycle.Key, machines []*lifecycle.Confirmation) (*Set, error) {
	if !key.Purpose.HasSamples() {
		return s, nil
	}
	var kept []string
	for _, m := range machines {
		kept = append(kept, cmp.Or(m.Reported().Probe, new(lifecycle.ProbeResult)).Withdrawn...)
	}
	set := &Set{Samples: s.Samples, Controls: s.Controls}
	for _, ver := range slices.Backward(v.Versions(key.ID)) {
		for _, i := range v.PublicKeys(ver) {
			limit := maxWithdrawn
			if slices.Contains(kept, i.KID) {
				limit = maxSamples
			}
			if len(set.Withdrawn) >= limit || !v.IsWithdrawn(i.KID) {
				continue
			}
			signature, err := v.Sample(i.KID)
			if err != nil {
				return nil, err
			}
			if signature != nil {
				set.Withdrawn = append(set.Withdrawn, Sample{KID: i.KID, Alg: key.ForVersion(ver.Number).Alg, PublicKey: i.SPKI, Signature: signature})
			}
		}
	}
	return set, nil
}
