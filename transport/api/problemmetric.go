package api

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var problemsDesc = prometheus.NewDesc("chancery_problems",
	"Number of problems that `chancery status` reports on this node, for all keys. A code is absent while it has no problem. The code `none` is always present, with the value 0.",
	[]string{"code", "severity"}, nil)

// problemCollector exports the problems of GET /v1/status. Scrapers do not authenticate, so it
// exports only codes and counts, never subjects or messages.
type problemCollector struct{ api *API }

// Describe implements prometheus.Collector.
func (problemCollector) Describe(out chan<- *prometheus.Desc) { out <- problemsDesc }

// Collect implements prometheus.Collector. It reads the local state, so it needs no leader.
func (p problemCollector) Collect(out chan<- prometheus.Metric) {
	c := &call{API: p.api, snap: ledger.Snapshot{View: p.api.Service.View()}, scrape: true}
	if c.snap.Cluster() == nil {
		return
	}
	type labels struct{ code, severity string }
	counts := map[labels]float64{{"none", wire.Warning}: 0, {"none", wire.Critical}: 0}
	s, _ := c.statusInput(context.Background(), func(lifecycle.KeyID) bool { return true }) // polling the nodes has its own timeout
	for _, f := range s.Findings() {
		counts[labels{string(f.Code), severityOf(f)}]++
	}
	for l, n := range counts {
		out <- prometheus.MustNewConstMetric(problemsDesc, prometheus.GaugeValue, n, l.code, l.severity)
	}
}
