package api

import (
	"context"
	"net"
	"net/http"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

// Every handler that a caller can reach without a valid credential must run behind the queue.
func TestAnonymousRoutesAreBounded(t *testing.T) {
	var reached atomic.Int64
	check := func(r *http.Request) {
		reached.Add(1)
		if !admission.Admitted(r.Context()) {
			t.Errorf("%s %s with %v is not bounded", r.Method, r.URL.Path, r.Header)
		}
	}
	n := start(t, func(c *Config) {
		c.Pages = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { check(r) })
		c.Limits.Failures.PerSecond, c.Limits.Failures.Burst = 1e6, 1e6
	})
	for _, rt := range n.api.operations {
		rt.handle = func(c *call) (any, error) { check(c.r); return nothing{}, nil }
	}
	base := n.listenPlain(t)
	variable := regexp.MustCompile(`\{.*?\}`)
	for _, rt := range append([]*route{{kind: open, method: http.MethodGet, pattern: wire.PathConsole}}, n.api.operations...) {
		for _, header := range []http.Header{{}, {"Authorization": {"Bearer wrong"}}, {"Cookie": {"a=b"}}} {
			req, err := http.NewRequest(rt.method, base+variable.ReplaceAllString(rt.pattern, "x"), nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header = header
			resp, err := n.client().Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if got := reached.Swap(0) > 0; got != rt.anonymous() {
				t.Errorf("%s %s: handler reached = %t (%s)", rt.method, rt.pattern, got, resp.Status)
			}
			if got, want := n.api.authenticates(req), !rt.anonymous() && len(header) > 0; got != want {
				t.Errorf("%s %s with %v: exempt from the queue = %t", rt.method, rt.pattern, header, got)
			}
		}
	}
}

func (n *node) listenPlain(t *testing.T) (baseURL string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error)
	go func() { served <- n.api.Serve(ctx, l, nil) }()
	t.Cleanup(func() { stop(); <-served })
	return "http://" + l.Addr().String()
}

func TestConnectionQueuesAfterInvalidCredential(t *testing.T) {
	n := start(t)
	var admitted atomic.Bool
	for _, rt := range n.api.operations {
		handle := rt.handle
		rt.handle = func(c *call) (any, error) { admitted.Store(admission.Admitted(c.r.Context())); return handle(c) }
	}
	n.server.URL = n.listenPlain(t)
	queued := func() bool { n.ask("admin", http.MethodGet, wire.PathKeys, nil); return admitted.Load() }
	before := queued()
	_ = refused(t, n.ask("", http.MethodGet, wire.PathKeys, nil, "Authorization", "Bearer wrong"), wire.Unauthenticated)
	if next, later := queued(), queued(); before || !next || later {
		t.Errorf("queued: %t, %t, %t; want only the request after the failure", before, next, later)
	}
}
