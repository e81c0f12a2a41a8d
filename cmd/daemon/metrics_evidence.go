package daemon

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/health"
)

var evidenceProblems = prometheus.NewDesc("chancery_evidence_problems", "Number of problems with the Raft log, audit journals or backups, by problem code. `chancery status` lists them.", []string{"code"}, nil)

// evidenceCollector exports the result of health.EvidenceProblems.
type evidenceCollector struct{ d *Daemon }

// Describe implements prometheus.Collector.
func (evidenceCollector) Describe(out chan<- *prometheus.Desc) { out <- evidenceProblems }

// Collect implements prometheus.Collector.
func (c evidenceCollector) Collect(out chan<- prometheus.Metric) {
	counts := map[health.Code]float64{}
	status := c.d.clusterStatus(context.Background()) // the survey has its own timeout
	for _, p := range status.EvidenceProblems(c.d.node.View(), c.d.service.Now()) {
		counts[p.Code]++
	}
	for _, code := range health.EvidenceCodes {
		out <- prometheus.MustNewConstMetric(evidenceProblems, prometheus.GaugeValue, counts[code], string(code))
	}
}
