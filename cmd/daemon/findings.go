package daemon

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	reports "github.com/chancery-project/chancery/authority/report" // because a function is called report
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// findingsFor is how long the findings are cached. For 100,000 keys it takes a third of a
// second to find them, and they change over hours.
const findingsFor = time.Minute

// findings exports the reports as metrics: the number of keys that comply with their policy,
// and the number of findings of each kind. All nodes with the same state have the same
// values, so alerts use the maximum. Callers cannot create labels.
type findings struct {
	view  func() *state.View
	clock func() time.Time

	mu     sync.Mutex // protects the fields below; held while the keys are read, so that simultaneous scrapes share the work
	at     time.Time
	totals reports.Totals
	kept   map[reports.Code]int // findings about instances
}

var (
	reportKeys   = prometheus.NewDesc("chancery_report_keys", "Number of keys in service, which excludes retired keys.", nil, nil)
	reportWithin = prometheus.NewDesc("chancery_report_keys_within_policy", "Number of keys in service (not retired) that have no warning in the rotation report.", nil, nil)
	reportFound  = prometheus.NewDesc("chancery_report_findings", "Number of keys or key pairs that `chancery report rotation` or `chancery report inventory` flags, by finding code.", []string{"code", "severity"}, nil)
)

// Describe implements prometheus.Collector.
func (f *findings) Describe(ch chan<- *prometheus.Desc) {
	ch <- reportKeys
	ch <- reportWithin
	ch <- reportFound
}

// Collect implements prometheus.Collector. Without a cluster there are no metrics.
func (f *findings) Collect(ch chan<- prometheus.Metric) {
	v := f.view()
	if v.Cluster() == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := f.clock(); f.at.IsZero() || now.Sub(f.at) >= findingsFor || now.Before(f.at) {
		f.totals, f.kept, f.at = reports.Total(v, lifecycle.Instant(now.UnixMilli())), reports.Instances(v), now
	}
	gauge := func(d *prometheus.Desc, n int, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
	}
	gauge(reportKeys, f.totals.Keys)
	gauge(reportWithin, f.totals.WithinPolicy)
	for _, k := range reports.Kinds {
		switch k.About {
		case reports.AboutKey:
			gauge(reportFound, f.totals.ByCode[k.Code], string(k.Code), string(k.Severity))
		case reports.AboutInstance:
			gauge(reportFound, f.kept[k.Code], string(k.Code), string(k.Severity))
		}
	}
}
