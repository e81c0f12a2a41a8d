//go:build linux && cgo

package main

import (
	"fmt"
	"io"
	"runtime"
	"time"
)

// A peerReport prints the comparison row by row. Its first product is the baseline, and the
// targets apply to the second.
type peerReport struct {
	out           io.Writer
	products      []*product
	valid, failed int
}

func (r *peerReport) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(r.out, format, args...)
}

func (r *peerReport) header(title string, rounds int, each time.Duration) {
	r.printf("%s on %d processors: three nodes each, TLS and audit on.\n", title, runtime.NumCPU())
	r.printf("Medians of %d rounds of %v. CPU is the time of all three nodes per operation. Ratios are taken within a round.\n\n", rounds, each)
	r.printf("%-42s %7s", "operation", "callers")
	for i, p := range r.products {
		r.printf(" | %10s %7s", p.name+"/s", "CPU us")
		if i > 0 {
			r.printf(" %6s", "ratio")
		}
		if i == 1 {
			r.printf(" %-12s", "target")
		}
	}
	r.printf("\n")
}

func (r *peerReport) row(row peerRow, samples [][]sample) {
	r.printf("%-42s %7d", row.title, row.callers)
	for i, rounds := range samples {
		var rates, costs, ratios []float64
		for round, s := range rounds {
			rates, costs, ratios = append(rates, s.rate), append(costs, s.cpu), append(ratios, s.rate/samples[0][round].rate)
			r.valid, r.failed = r.valid+s.valid, r.failed+s.failed
		}
		r.printf(" | %10.0f %7.0f", median(rates), median(costs))
		if i > 0 {
			r.printf(" %6.2f", median(ratios))
		}
		if i == 1 {
			r.target(">=", row.target, median(ratios) >= row.target)
		}
	}
	r.printf("\n")
}

// idle prints milliseconds of CPU time per second, given by product and round.
func (r *peerReport) idle(used [][]float64) {
	ratios := make([][]float64, len(used))
	for i, rounds := range used {
		for round, ms := range rounds {
			ratios[i] = append(ratios[i], ms/used[0][round])
		}
	}
	r.printf("%-42s %7d", "idle CPU, ms per second", 0)
	for i := range used {
		r.printf(" | %10.1f %7s", median(used[i]), "")
		if i > 0 {
			r.printf(" %6.2f", median(ratios[i]))
		}
		if i == 1 {
			r.target("<=", 1, median(ratios[i]) <= 1)
		}
	}
	r.printf("\n")
}

func (r *peerReport) target(sign string, target float64, met bool) {
	switch {
	case target == 0:
		r.printf(" %-12s", "")
	case met:
		r.printf(" %s %-4g ok  ", sign, target)
	default:
		r.printf(" %s %-4g MISS", sign, target)
	}
}

func (r *peerReport) footer() {
	r.printf("\nAll %d responses were checked and are valid. %d other requests failed and do not count.\n", r.valid, r.failed)
}
