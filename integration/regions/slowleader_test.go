package main

import (
	"strings"
	"testing"
	"time"
)

func TestRecoveryTime(t *testing.T) {
	const running = "------" // requests that have not timed out yet
	steady := strings.Repeat("+", steadyRequests)
	for _, tc := range []struct {
		name     string
		requests string // one a second: + succeeded within that second, - did not
		want     time.Duration
	}{
		{"no request", "", notRecovered},
		{"no failure", steady + running, time.Second},
		{"an isolated success", "--+--" + steady + running, 6 * time.Second},
		{"too few successes", "--" + steady[1:] + running, notRecovered},
		{"a relapse", steady + "-+" + running, notRecovered},
		{"beyond the limit", strings.Repeat("-", int(recoveryLimit.Seconds())) + steady + running, notRecovered},
	} {
		issuedAt := make(series, len(tc.requests))
		for i, outcome := range tc.requests {
			if outcome == '+' {
				issuedAt[i] = time.Duration(i+1) * time.Second
			}
		}
		if got := recoveryTime(issuedAt); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, short(got), short(tc.want))
		}
	}
}
