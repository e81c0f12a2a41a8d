package public

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// live reports that the process answers. It checks nothing else, because a supervisor would
// otherwise restart a node whose peers are down.
func (c *call) live() error { return c.health(nil) }

// ready reports whether this node can answer reads or, with ?for=sign, also sign.
func (c *call) ready() error {
	why, err := transport.CheckReady(c.Ready, c.r.URL.Query()["for"])
	if err != nil {
		return err
	}
	return c.health(why)
}

func (c *call) health(why error) error {
	out := wire.Health{OK: why == nil, Node: c.Node, Index: c.Ledger.View().Position().Index}
	if why != nil {
		out.Why = wire.Text(why.Error())
	}
	b, err := json.Marshal(out)
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	h := c.w.Header()
	h["Cache-Control"] = noStore
	if why == nil {
		c.body(jsonType, append(b, '\n'))
		return nil
	}
	h["Content-Type"] = jsonType
	h["Retry-After"] = []string{"1"}
	c.status = http.StatusServiceUnavailable
	c.w.WriteHeader(c.status)
	_, _ = c.w.Write(append(b, '\n')) // the caller has gone, so nobody can be told
	return nil
}

// Metrics returns the handler of the metrics listener: /metrics for Prometheus, and the
// probes.
func Metrics(c Config, g prometheus.Gatherer) http.Handler {
	p := newPublic(c)
	p.handle(wire.PathLive, (*call).live)
	p.handle(wire.PathReady, (*call).ready)
	p.mux.Handle("GET /metrics", promhttp.HandlerFor(g, promhttp.HandlerOpts{ErrorLog: printer{p.Config}, MaxRequestsInFlight: 4}))
	return p
}

// printer writes promhttp's errors to the node's log.
type printer struct{ Config }

func (p printer) Println(v ...any) {
	p.Logger.Warn("gather metrics", "err", strings.TrimSpace(fmt.Sprintln(v...)))
}
