//go:build linux && cgo

package main

import (
	"slices"
	"testing"
)

func TestReleaseVerdict(t *testing.T) {
	for _, tt := range []struct {
		name     string
		unit     unit
		checkout []float64 // the release has 100 in each round
		want     verdict
	}{
		{"equal", perSecond, []float64{95, 105, 98, 102, 100, 101}, verdictOK},
		{"lower rate", perSecond, []float64{75, 85, 78, 82, 80, 81}, verdictSlower},
		{"lower latency", milliseconds, []float64{75, 85, 78, 82, 80, 81}, verdictOK},
		{"higher latency", milliseconds, []float64{115, 125, 118, 122, 120, 121}, verdictSlower},
		{"within the spread", perSecond, []float64{88, 98, 91, 95, 93, 94}, verdictOK},
		{"one outlier", perSecond, []float64{75, 85, 78, 82, 80, 81, 75, 85, 78, 82, 80, 900}, verdictSlower},
		{"noise", perSecond, []float64{50, 200, 70, 140, 100, 90}, verdictInconclusive},
	} {
		t.Run(tt.name, func(t *testing.T) {
			e := tt.unit.compare(slices.Repeat([]float64{100}, len(tt.checkout)), tt.checkout)
			if got := e.verdict(); got != tt.want {
				t.Errorf("verdict of %+v = %s, want %s", e, got, tt.want)
			}
		})
	}
}
