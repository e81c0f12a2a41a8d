package transport

import (
	"errors"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics counts the requests of a node's listeners by route and status.
type Metrics struct {
	requests *prometheus.CounterVec
	took     *prometheus.HistogramVec
	Held     prometheus.Gauge // requests that wait for a level or an event

	fences  *prometheus.HistogramVec
	fenceOf sync.Map // level and reached -> its prometheus.Observer, as in RouteMetrics
}

// NewMetrics registers the metrics, or uses those that another listener of the node has
// registered. reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	return &Metrics{
		requests: registered(reg, prometheus.NewCounterVec(prometheus.CounterOpts{Name: "chancery_transport_requests_total",
			Help: "Requests by route and HTTP status."}, []string{"route", "code"})),
		took: registered(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "chancery_transport_request_seconds",
			Help:    "Request latency, from receiving the headers to responding.",
			Buckets: []float64{.0001, .0003, .001, .003, .01, .03, .1, .3, 1, 3, 10, 60}}, []string{"route"})),
		Held: registered[prometheus.Gauge](reg, prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_transport_held_requests",
			Help: "Long-poll requests waiting for an operation, an event, or new keys or revocations."})),
		fences: registered(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "chancery_transport_withdrawal_seconds",
			Help:    "Time that callers waited for a revocation or other restriction to take effect. The `level` label is the caller's `--wait` value, such as `fenced` (enforced on every node). The `reached` label is `false` if the wait ended before the change reached that level.",
			Buckets: []float64{.001, .003, .005, .01, .02, .03, .05, .1, .3, 1, 2, 3, 4.25, 6, 8, 15, 30, 60}}, []string{"level", "reached"})),
	}
}

// ObserveFence records how long a request that takes a right away has waited for a level, and
// whether the level was reached.
func (m *Metrics) ObserveFence(level string, reached bool, took time.Duration) {
	labels := [2]string{level, strconv.FormatBool(reached)}
	o, ok := m.fenceOf.Load(labels)
	if !ok {
		o, _ = m.fenceOf.LoadOrStore(labels, m.fences.WithLabelValues(labels[:]...))
	}
	o.(prometheus.Observer).Observe(took.Seconds())
}

func registered[C prometheus.Collector](reg prometheus.Registerer, c C) C {
	if reg == nil {
		return c
	}
	if err := reg.Register(c); err != nil {
		if there, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
			return there.ExistingCollector.(C)
		}
		panic(err) // two metrics with one name and different labels: a programming error
	}
	return c
}

// RouteMetrics are the metrics of one route. It keeps the counter of each status, because a
// look-up by labels takes longer than a small request.
type RouteMetrics struct {
	name   string
	all    *Metrics
	took   prometheus.Observer
	status [600]atomic.Pointer[prometheus.Counter]
}

// Route returns the metrics of one route.
func (m *Metrics) Route(name string) *RouteMetrics {
	return &RouteMetrics{name: name, all: m, took: m.took.WithLabelValues(name)}
}

// Observe counts one answer.
func (r *RouteMetrics) Observe(status int, took time.Duration) {
	r.took.Observe(took.Seconds())
	if status < 0 || status >= len(r.status) {
		status = http.StatusInternalServerError
	}
	c := r.status[status].Load()
	if c == nil {
		fresh := r.all.requests.WithLabelValues(r.name, strconv.Itoa(status))
		c = &fresh
		r.status[status].Store(c)
	}
	(*c).Inc()
}
