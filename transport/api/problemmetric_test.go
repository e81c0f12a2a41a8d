package api

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// scrapeProblems returns the nonzero values of chancery_problems by their joined labels.
func scrapeProblems(t *testing.T, g prometheus.Gatherer) map[string]int {
	t.Helper()
	families, err := g.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() != "chancery_problems" {
			continue
		}
		counts := map[string]int{}
		for _, m := range family.GetMetric() {
			labels := ""
			for _, l := range m.GetLabel() {
				labels += "/" + l.GetValue()
			}
			if n := int(m.GetGauge().GetValue()); n > 0 {
				counts[labels] = n
			}
		}
		return counts
	}
	t.Fatal("chancery_problems is absent")
	return nil
}

func (n *node) planKeys(prefix string, count int) {
	for i := range count {
		name := fmt.Sprint(prefix, i)
		n.ledger.Must(n.t, &command.CreateKey{Name: lifecycle.KeyID(name), Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
			Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256), Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(name)}}})
	}
}

func TestProblemMetricMatchesStatus(t *testing.T) {
	reg := prometheus.NewRegistry()
	var known ClusterStatus
	n := start(t, func(c *Config) {
		c.Metrics, c.Cluster = reg, func(context.Context) ClusterStatus { return known }
	})
	compare := func(want ...string) {
		t.Helper()
		got, listed := scrapeProblems(t, reg), map[string]int{}
		for _, p := range get[wire.Status](t, n.ask("admin", http.MethodGet, wire.PathStatus, nil)).Problems {
			listed["/"+p.Code+"/"+p.Severity]++
		}
		if !maps.Equal(got, listed) {
			t.Errorf("the metric has %v, but status lists %v", got, listed)
		}
		for _, labels := range want {
			if got[labels] == 0 {
				t.Errorf("%s is missing from %v", labels, got)
			}
		}
	}
	compare()
	n.planKeys("k", 2)
	compare("/no_active_version/warning")
	known = ClusterStatus{Reachable: map[lifecycle.NodeID]bool{}, Nodes: map[lifecycle.NodeID]NodeHealth{}}
	compare("/node_unreachable/warning", "/no_quorum/critical")
}

func TestScrapesShareTheScanOfManyKeys(t *testing.T) {
	reg := prometheus.NewRegistry()
	n := start(t, func(c *Config) { c.Metrics = reg })
	expect := func(want int) {
		t.Helper()
		if got := scrapeProblems(t, reg)["/no_active_version/warning"]; got != want {
			t.Errorf("got %d problems, want %d", got, want)
		}
	}
	const many = maxProblems + 1
	n.planKeys("a", many)
	expect(many)
	n.planKeys("b", 1)
	expect(many)
	n.clock.Advance(time.Second)
	expect(many + 1)
}
