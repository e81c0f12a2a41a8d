package public

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/authority/timestamp"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/acme"
	"github.com/chancery-project/chancery/transport/wire"
)

// Config configures a public listener.
type Config struct {
	Node    string // this node's name
	Ledger  ledger.Ledger
	Sets    *publish.Cache // shared with the API; nil = a cache of its own
	Clock   func() time.Time
	Logger  *slog.Logger
	Metrics prometheus.Registerer

	// Attestor signs status answers. Without it they are unsigned, and say so.
	Attestor *publish.Attestor
	// CRLs are the lists to serve; nil = none.
	CRLs *crl.Store
	// DiskFree cheaply returns the free bytes on the disk of CRLs. It may be nil.
	DiskFree func() uint64
	// CRLGate withholds outdated CRLs after a disk rollback. It may be nil.
	CRLGate *crl.RollbackGate
	// StartGate withholds outdated CRLs after a restart. It may be nil.
	StartGate *crl.StartGate
	// OCSP answers requests at /ocsp; nil = this path does not exist.
	OCSP *ocsp.Responder
	// Timestamps answers requests at /tsa/; nil = this path does not exist.
	Timestamps *timestamp.Service
	// TimestampQuota limits timestamps, each of which adds to the audit journal; nil = no limit.
	TimestampQuota *transport.Quota
	// ACME serves all paths below /acme/; nil = they do not exist.
	ACME http.Handler
	// PublicURL is the address of this listener, with https if it has TLS.
	PublicURL string
	// Ready returns why this node cannot answer reads (what = "") or sign (what = "sign").
	// nil = it always can.
	Ready func(what string) error
	// Fetched is called for every fetch of a trust set; it may be nil.
	Fetched func(*state.View, consumer.FetchRequest)
	// PerAddress limits the requests from one address. Zero = 100,000 a second.
	PerAddress transport.Rate
}

// Public is the handler of the public listener.
type Public struct {
	Config
	mux       *http.ServeMux
	dispatch  http.Handler // mux, for clean paths
	reader    *transport.Reader
	stamper   *transport.Stamper
	addresses *transport.Buckets
	counters  *transport.Metrics
	answers   answers
	watches   watches
	ocsp      *transport.RouteMetrics
	discovery http.HandlerFunc // below the path of any token issuer, which no pattern of mux matches

	timestamps *transport.RouteMetrics
	crlCache   *crlCache
	patterns   []string
}

// call is one request. It belongs to one goroutine.
type call struct {
	*Public
	w       http.ResponseWriter
	r       *http.Request
	metrics *transport.RouteMetrics
	name    string
	began   time.Time
	status  int
}

// New makes the handler of a public listener.
func New(c Config) *Public {
	p := newPublic(c)
	for _, r := range []struct {
		pattern string
		handle  func(*call) error
	}{
		{wire.PathWellKnownJWKS, (*call).wellKnown},
		{wire.PathKeyJWKS, (*call).keySet},
		{wire.PathTrustSet, (*call).signedSet},
		{wire.PathKRL, (*call).revocationList},
		{wire.PathKeyFile, (*call).keyFile},
		{wire.PathKeyStatus, (*call).keyStatus},
		{wire.PathKIDStatus, (*call).kidStatus},
		{wire.PathCertStatus, (*call).certStatus},
		{wire.PathCertStatusByIssuer, (*call).certStatusByIssuer},
		{wire.PathIssuerFile, (*call).issuerFile},
		{wire.PathRoots, (*call).roots},
		{wire.PathCRL, (*call).list},
		{wire.PathCRLSigners, (*call).crlSigners},
		{pathLists, (*call).lists},
		{pathParentCRL, (*call).parentCRL},
		{wire.PathCheckpoint, (*call).checkpoint},
		{wire.PathTile, (*call).tile},
		{wire.PathLive, (*call).live},
		{wire.PathReady, (*call).ready},
	} {
		p.handle(r.pattern, r.handle)
	}
	p.discovery = p.handler(publish.DiscoverySuffix, (*call).tokenIssuer)
	return p
}

func newPublic(c Config) *Public {
	c.Sets = cmp.Or(c.Sets, new(publish.Cache))
	if c.Clock == nil {
		c.Clock = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	if c.PerAddress == (transport.Rate{}) {
		c.PerAddress = transport.Rate{PerSecond: 100_000, Burst: 100_000}
	}
	p := &Public{Config: c, mux: http.NewServeMux(), reader: &transport.Reader{Ledger: c.Ledger}, stamper: transport.NewStamper(c.Node),
		addresses: transport.NewBuckets(c.PerAddress, nil), counters: transport.NewMetrics(c.Metrics)}
	p.crlCache = newCRLCache(c.Clock, c.DiskFree)
	p.dispatch = transport.Dispatch(p.mux)
	p.ocsp = p.register(wire.PathOCSP)
	if p.timestamps = p.register(wire.PathTimestamp); c.Timestamps != nil {
		p.mux.HandleFunc(wire.PathTimestamp, p.serveTimestamp)
	}
	p.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		transport.WriteError(w, wire.Errorf(wire.NotFound, "there is no path %.100q", r.URL.Path))
	})
	return p
}

// ServeHTTP implements http.Handler.
func (p *Public) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p.OCSP != nil && strings.HasPrefix(r.URL.Path, wire.PathOCSP) {
		p.serveOCSP(w, r) // http.ServeMux would clean the path, which is base64
		return
	}
	if strings.HasSuffix(r.URL.Path, publish.DiscoverySuffix) || strings.HasSuffix(r.URL.Path, publish.IssuerKeysSuffix) {
		p.discovery(w, r)
		return
	}
	if p.ACME != nil && strings.HasPrefix(r.URL.Path, acme.Prefix) {
		p.ACME.ServeHTTP(w, r)
		return
	}
	p.dispatch.ServeHTTP(w, r)
}

// register records a route and returns the metrics that serve requires for it.
func (p *Public) register(pattern string) *transport.RouteMetrics {
	p.patterns = append(p.patterns, pattern)
	return p.counters.Route("public " + pattern)
}

// Patterns returns the path patterns of all routes except those of ACME.
func (p *Public) Patterns() []string { return slices.Clone(p.patterns) }

func (p *Public) handle(pattern string, handle func(*call) error) {
	p.mux.HandleFunc(pattern, p.handler(pattern, handle))
}

// handler makes a route for GET and HEAD. Unknown query parameters are ignored, because caches
// and probes add their own (?t=1, ?verbose).
func (p *Public) handler(pattern string, handle func(*call) error) http.HandlerFunc {
	m := p.register(pattern)
	answer := func(c *call) error {
		if err := c.admit(); err != nil {
			return err
		}
		return handle(c)
	}
	return func(w http.ResponseWriter, r *http.Request) { p.serve(w, r, pattern, m, answer) }
}

// serve answers one request, with an error if answer returns one, and counts it.
func (p *Public) serve(w http.ResponseWriter, r *http.Request, name string, m *transport.RouteMetrics, answer func(*call) error) {
	requesttime.From(r.Context()).SetRoute(name)
	c := &call{Public: p, w: w, r: r, metrics: m, name: name, began: time.Now(), status: http.StatusOK}
	defer c.recover()
	if err := answer(c); err != nil {
		c.fail(err)
	}
	m.Observe(c.status, time.Since(c.began))
}

func (c *call) admit() error {
	// Load balancers such as HAProxy probe with OPTIONS by default.
	probe := c.r.Method == http.MethodOptions && (c.name == wire.PathLive || c.name == wire.PathReady)
	if c.r.Method != http.MethodGet && c.r.Method != http.MethodHead && !probe {
		c.w.Header()["Allow"] = []string{"GET, HEAD"}
		return wire.Errorf(wire.MethodNotAllowed, "%s takes GET and HEAD", c.r.URL.Path)
	}
	if err := transport.CheckHeader(c.r); err != nil {
		return err
	}
	if c.r.ContentLength > 0 {
		return wire.Errorf(wire.Malformed, "%s takes no body", c.r.URL.Path)
	}
	return c.addresses.Take(transport.AddressOf(c.r.RemoteAddr))
}

// read returns a snapshot that is as fresh as the caller asks for.
func (c *call) read() (ledger.Snapshot, error) {
	f, err := c.freshness()
	if err != nil {
		return ledger.Snapshot{}, err
	}
	return c.readConfirmed(f, (*state.View).AwaitsConfirmation)
}

// readConfirmed reads the state. After a recovery nothing counts as fresh until an admin has
// said that nothing was withdrawn that was lost: a key could be called good that was revoked.
// unconfirmed reports whether that matters for the answer.
func (c *call) readConfirmed(f ledger.Freshness, unconfirmed func(*state.View) bool) (ledger.Snapshot, error) {
	snap, err := c.reader.Read(c.r.Context(), f)
	if err == nil && unconfirmed(snap.View) {
		snap.Fresh = false
	}
	return snap, err
}

// readAny is read, but returns an old state, marked as such, rather than an error. It is for
// answers that can say less from an older state.
func (c *call) readAny(unconfirmed func(*state.View) bool) (ledger.Snapshot, ledger.Freshness, error) {
	f, err := c.freshness()
	if err != nil {
		return ledger.Snapshot{}, f, err
	}
	snap, err := c.readConfirmed(f, unconfirmed)
	if errors.Is(err, ledger.ErrStale) {
		f.Level = ledger.Stale
		snap, err = c.readConfirmed(f, unconfirmed)
	}
	return snap, f, err
}

// anchorsAllowed refuses to send trusted keys or certificates over a connection that others
// could change.
func (c *call) anchorsAllowed(snap ledger.Snapshot) error {
	if c.r.TLS != nil || isLoopback(transport.SocketAddr(c.r)) {
		return nil
	}
	if row := snap.Cluster(); row != nil && row.Settings.InsecureTrustAnchors {
		return nil
	}
	e := wire.Errorf(wire.NeedsTLS, "public keys that a verifier will trust are served over TLS or loopback only")
	if base, ok := strings.CutPrefix(c.PublicURL, "https://"); ok {
		return e.WithHint("ask https://%s%s", base, c.r.URL.EscapedPath())
	}
	return e.WithHint("this node's public listener speaks no TLS (plain_public): ask for it through a proxy that does; or, knowing what it means: chancery cluster set insecure_trust_anchors=true")
}

func isLoopback(remote string) bool {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func (c *call) fail(err error) {
	e := transport.Failure(err)
	if e.Code == wire.Internal {
		c.Logger.Error("answer a public request", "route", c.name, "err", err)
	}
	if c.status = e.HTTPStatus(); c.status == http.StatusNotFound {
		e.Hint = "" // hints name commands that need an identity
	}
	c.stamper.Refusal(c.r.Context(), c.w.Header(), c.Ledger)
	transport.WriteError(c.w, e)
}

func (c *call) recover() {
	p := recover()
	switch {
	case p == nil:
		return
	case p == http.ErrAbortHandler: //nolint:errorlint // net/http compares it like this
		panic(p)
	}
	c.Logger.Error("a public request panicked", "route", c.name, "err", fmt.Sprint(p), "stack", string(debug.Stack()))
	c.fail(errors.New("panic"))
	c.metrics.Observe(c.status, time.Since(c.began))
}
