//go:build linux && cgo

package main

import (
	"math"
	"slices"
)

const (
	lowestRatio     = 0.95 // a row fails if it is below this by more than its spread
	clearRegression = 0.80 // a row is inconclusive if its spread includes this
	minRounds       = 6    // fewer rounds have no 95% confidence interval
)

// An estimate says how much better the checkout is than the release.
type estimate struct {
	ratio  float64
	spread float64 // distance to the farther end of the ratio's 95% confidence interval
}

// estimateRatio returns the Hodges-Lehmann estimate of the rounds' ratios, with the confidence
// interval of Wilcoxon's signed-rank test. Both use ranks, so one stalled round in twelve cannot hide
// a regression. The interval covers the noise between rounds, but not that between cluster starts.
// There must be at least minRounds ratios.
func estimateRatio(ratios []float64) estimate {
	var means []float64
	for i, a := range ratios {
		for _, b := range ratios[i:] {
			means = append(means, math.Sqrt(a*b))
		}
	}
	slices.Sort(means)
	n := float64(len(ratios))
	deviation := math.Sqrt(n * (n + 1) * (2*n + 1) / 24)
	rank := int(n*(n+1)/4 - 1.96*deviation)
	low, high := means[rank-1], means[len(means)-rank]
	ratio := median(means)
	return estimate{ratio: ratio, spread: max(ratio-low, high-ratio)}
}

type verdict string

const (
	verdictOK           verdict = "ok"
	verdictInconclusive verdict = "inconclusive"
	verdictSlower       verdict = "SLOWER"
)

func (e estimate) verdict() verdict {
	switch {
	case e.ratio+e.spread < lowestRatio:
		return verdictSlower
	case e.ratio-e.spread > clearRegression:
		return verdictOK
	default:
		return verdictInconclusive
	}
}

// A unit is what a row measures.
type unit struct {
	symbol        string
	lowerIsBetter bool
}

var (
	perSecond    = unit{symbol: "/s"}
	milliseconds = unit{symbol: "ms", lowerIsBetter: true}
	msPerSecond  = unit{symbol: "ms/s", lowerIsBetter: true}
)

// compare pairs the values of each round.
func (u unit) compare(release, checkout []float64) estimate {
	ratios := make([]float64, len(release))
	for i := range ratios {
		ratios[i] = checkout[i] / release[i]
		if u.lowerIsBetter {
			ratios[i] = 1 / ratios[i]
		}
	}
	return estimateRatio(ratios)
}
