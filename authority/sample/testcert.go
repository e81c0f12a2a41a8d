package sample

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// WithTests returns a set that also has a consumer's own test certificates. Their controls come first,
// because the service is meant to admit that name, and they replace those that only represent a CA key.
func (s *Set) WithTests(v *state.View, key *lifecycle.Key, consumer string, machines []*lifecycle.Confirmation, subjectKeys [][]byte, now lifecycle.Instant) (*Set, error) {
	series := v.TestSeriesOf(key.ID, consumer)
	if len(series) == 0 {
		return s, nil
	}
	search, set := newSearch(v, key, subjectKeys, now), new(Set)
	accepted := s.missingAccepted(machines, now)
	for _, ca := range search.cas {
		if n := slices.IndexFunc(series, func(s *lifecycle.TestSeries) bool { return s.KID == ca.kid }); n >= 0 {
			search.addTests(set, ca, series[n], accepted)
		}
	}
	for n := range set.Samples {
		set.Samples[n].controlled = len(set.Controls) > 0
		set.Samples[n].sameNames = len(set.Controls) > 0
	}
	tests := set.Controls
	for _, control := range s.Controls {
		if !control.onlyForCA || !slices.ContainsFunc(tests, func(test Sample) bool { return test.KID == control.KID }) {
			set.Controls = append(set.Controls, control)
		}
	}
	set.Samples = append(set.Samples, s.Samples[:min(len(s.Samples), max(0, maxSamples-len(set.Samples)))]...)
	set.sortAndLimit(maxSamples)
	return set, search.err
}

// addTests adds what a probe may see of a series. It never adds an unused spare. An earlier spare
// that a machine has accepted is offered again, because the machine may have missed all later tests.
func (s *search) addTests(set *Set, ca *caKey, series *lifecycle.TestSeries, accepted []lifecycle.Serial) {
	var control, offered, completed *lifecycle.TestCertificate
	for n := range series.Certificates {
		c := &series.Certificates[n]
		switch {
		case s.view.HasEnded(series, c) || c.NotAfter < s.now.Add(minValidity):
		case c.Use == lifecycle.TestControl && c.RevokedIndex == 0:
			control = c
		case c.IsOffered():
			offered = c
		case c.Completed && (completed == nil || c.OfferedIndex > completed.OfferedIndex):
			completed = c
		}
	}
	switch {
	case ca.revokedAt != 0: // only the CA's revocation explains the rejection of an unrevoked certificate
		set.Samples = s.appendTest(set.Samples, ca, control)
	case ca.trusted:
		set.Samples = s.appendTest(set.Samples, ca, completed)
		for _, serial := range accepted {
			if c := series.Find(serial); c != nil && c != completed && c.Completed && c.NotAfter >= s.now.Add(minValidity) {
				set.Samples = s.appendTest(set.Samples, ca, c)
			}
		}
		set.Controls = s.appendTest(set.Controls, ca, control)
		// A slow probe must reach the spares of all CA keys before the cluster revokes them.
		set.Controls = append(s.appendTest(nil, ca, offered), set.Controls...)
	}
}

// appendTest appends a test certificate, unless it is nil or the probe lacks its key.
func (s *search) appendTest(list []Sample, ca *caKey, c *lifecycle.TestCertificate) []Sample {
	if c == nil || s.err != nil {
		return list
	}
	var row *lifecycle.Certificate
	if row, s.err = s.view.Certificate(c.Serial); row == nil {
		return list
	}
	if len(s.subjectKeys) > 0 && !slices.ContainsFunc(s.subjectKeys, func(hash []byte) bool { return bytes.Equal(hash, row.SPKIHash) }) {
		return list
	}
	parsed := s.parse(ca, row)
	if parsed == nil || parsed.listed != (c.RevokedIndex != 0) { // the row can be newer than the view
		return list
	}
	sample := parsed.Sample
	sample.Test = true
	sample.mustBeSeen = c.RevokedIndex == 0
	return append(list, sample)
}
