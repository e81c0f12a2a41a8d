// Package est serves Enrollment over Secure Transport (RFC 7030 and RFC 8951).
//
// It only translates. An enrollment or renewal becomes a request to the API's handler, with the
// caller's credential and address, so this package grants nothing and stores nothing. It reads the
// node's state to check labels and to serve CA certificates.
package est

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const pathPrefix = "/.well-known/est/"

// Config configures a Handler. All fields are required.
type Config struct {
	Labels []Label // the first also serves paths without a label
	API    http.Handler
	Ledger ledger.Ledger
	Clock  func() time.Time
	Logger *slog.Logger
}

// A Handler serves the EST listener, which must terminate TLS and request client certificates.
type Handler struct {
	Config
	lastWarning sync.Map // from warningKey to the time.Time, in whole minutes, when it was last logged
}

// New returns a Handler.
func New(c Config) *Handler { return &Handler{Config: c} }

type route struct {
	method     string
	operation  string
	takesToken bool
	handle     func(*call) error
}

var routes = []*route{
	{http.MethodGet, "cacerts", false, (*call).caCerts},
	{http.MethodGet, "csrattrs", false, (*call).csrAttrs},
	{http.MethodPost, "simpleenroll", true, (*call).enroll},
	{http.MethodPost, "simplereenroll", false, (*call).reenroll},
}

// Routes returns the method and the operation of each route, such as "GET cacerts".
func Routes() (names []string) {
	for _, rt := range routes {
		names = append(names, rt.method+" "+rt.operation)
	}
	return names
}

// findRoute returns a nil route if the label or the operation is unknown.
func (h *Handler) findRoute(r *http.Request) (*route, Label) {
	operation, ok := strings.CutPrefix(r.URL.EscapedPath(), pathPrefix)
	if !ok {
		return nil, Label{}
	}
	label := h.Labels[0]
	if name, rest, ok := strings.Cut(operation, "/"); ok {
		label, operation = splitLabel(name), rest
	}
	i := slices.IndexFunc(routes, func(rt *route) bool { return rt.operation == operation })
	if i < 0 || !slices.Contains(h.Labels, label) {
		return nil, Label{}
	}
	return routes[i], label
}

// Authenticates implements transport.ServerOptions.Authenticates. Renewals queue as anonymous
// requests, as they do at the API. One with an invalid token queues unless it is the connection's first.
func (h *Handler) Authenticates(r *http.Request) bool {
	rt, _ := h.findRoute(r)
	return rt != nil && rt.takesToken && tokenOf(r) != ""
}

// A call is one request. It belongs to one goroutine.
type call struct {
	*Handler
	w          http.ResponseWriter
	r          *http.Request
	label      Label
	csr        func() (string, error) // calls readCSR once
	renewing   bool
	reachedAPI bool
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Handler: h, w: w, r: r}
	c.csr = sync.OnceValues(c.readCSR)
	if err := c.run(); err != nil {
		c.fail(err)
	}
}

func (c *call) run() error {
	if err := transport.CheckHeader(c.r); err != nil {
		return err
	}
	rt, label := c.findRoute(c.r)
	if rt == nil {
		return wire.Errorf(wire.NotFound, "unknown label or operation: see est.labels in the node's configuration")
	}
	requesttime.From(c.r.Context()).SetRoute("est " + rt.operation)
	if c.r.Method != rt.method {
		c.w.Header().Set("Allow", rt.method)
		return wire.Errorf(wire.MethodNotAllowed, "%s requires %s", rt.operation, rt.method)
	}
	c.label = label
	if err := c.checkLabel(); err != nil {
		return err
	}
	return rt.handle(c)
}

// freshView returns a state that is as fresh as the public listener requires.
func (c *call) freshView() (*state.View, error) {
	snap, err := c.Ledger.Read(c.r.Context(), ledger.Freshness{Level: ledger.Bounded})
	return snap.View, err
}
