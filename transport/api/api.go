package api

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

// Config configures an API. A request that needs a nil field is answered with not_available,
// unless the field says otherwise.
type Config struct {
	Node       string // this node's name
	Version    string // this node's release; "" = unknown
	Service    *authority.Service
	Signer     *signing.Signer
	Issuing    *issuing.Service            // nil = this node issues no certificates
	ACME       *acme.Service               // nil = this node binds no ACME accounts
	Consumers  *consumer.Service           // nil = this node accepts no confirmations
	TestTokens *signing.TestTokenCollector // nil = this node serves no JWTs of test identities
	Sets       *publish.Cache              // shared with the public listener; nil = a cache of its own
	Clock      func() time.Time            // wall time; nil = time.Now
	Logger     *slog.Logger                // nil = slog.Default
	Metrics    prometheus.Registerer

	// ForwardTransport connects to the API listeners of other nodes over TLS, with the
	// cluster's CA and without a client certificate. nil = callers are told which node to
	// ask.
	ForwardTransport http.RoundTripper

	// Connected returns the API addresses of other nodes that are in contact with a quorum. It does not block. nil = none are known.
	Connected func() []string

	// PublicURL is the base of published links if the cluster settings name none; "" = https
	// and this node's public address.
	PublicURL string
	// TLSHosts are the names in this node's certificate besides its own.
	TLSHosts []string

	// Members lets clients follow membership changes; nil = they cannot.
	Members Members
	// Pages are served below wire.PathConsole; nil = none.
	Pages http.Handler
	// Ready returns why this node cannot answer reads (what = "") or sign (what = "sign").
	// nil = it always can.
	Ready func(what string) error
	// Journal is this node's audit journal.
	Journal *audit.Journal
	// ReadJournal asks a node for its signatures with a key.
	ReadJournal usage.QueryNode
	// ReadUnregistered returns the unregistered clients that another node has served.
	ReadUnregistered func(ctx context.Context, node lifecycle.NodeID) ([]consumer.Unregistered, error)
	// Tally counts the signatures of an instance of this node; false = unknown. nil = use
	// only what the nodes have reported.
	Tally func(kid string) (usage.Count, bool)
	// Cluster returns what the cluster layer knows about the nodes.
	Cluster func(ctx context.Context) ClusterStatus
	// Deprecated collects the deprecated requests that the known nodes have served; nil = none are reported.
	Deprecated func(ctx context.Context, known ClusterStatus) map[lifecycle.NodeID]deprecated.Report
	// Fencing returns how far an open fence is. Only the leader that waits for the fence
	// knows that; otherwise it returns nil. complete is 0, or when every node had stopped, if
	// callers may learn that before it is recorded.
	Fencing func(index uint64) (nodes []FenceProgress, complete lifecycle.Instant)
	// AwaitFence waits until Fencing says that a fence is complete, and returns false if ctx
	// ends first. nil = callers wait until it is recorded.
	AwaitFence func(ctx context.Context, index uint64) bool
	// Partition finds and removes orphans in this node's key store.
	Partition Partition
	// Inventory returns the result of the last listing of the key store; nil = unknown.
	Inventory func() provision.State
	// CRLs holds the CRLs that this node serves; nil = unknown.
	CRLs *crl.Store
	// LostEntries reaches nodes that have entries which the leader lacks.
	LostEntries authority.LostEntries
	// Snapshot streams a snapshot of the state.
	Snapshot func(ctx context.Context, w io.Writer) error
	// CopyArchive verifies an archive file and writes it to w.
	CopyArchive func(w io.Writer, a *lifecycle.Archive) error
	// Certify makes a certificate for a principal's public key; nil = this node cannot.
	Certify func(principal string, public crypto.PublicKey) (*x509.Certificate, error)
	// IsNode reports whether a client certificate is that of a cluster member; nil = none is.
	IsNode func(chain []*x509.Certificate) bool
	// EncodeJoinToken makes the text of a join token, which contains the CA's hash and
	// addresses, and the command that uses it.
	EncodeJoinToken func(s authority.JoinSecret) (token, command string, err error)

	Limits Limits

	HoldFormat bool // this node reports the cluster's format as the newest that it supports
}

// Limits of an API. Zero values mean the defaults.
type Limits struct {
	PerPrincipal transport.Rate // requests of one principal
	PerAddress   transport.Rate // requests from one address, of all principals
	Failures     transport.Rate // failed logins and credentials from one address
	Server       transport.ServerOptions
}

func (l Limits) withDefaults() Limits {
	def := func(r *transport.Rate, perSecond float64, burst int) {
		if *r == (transport.Rate{}) {
			*r = transport.Rate{PerSecond: perSecond, Burst: burst}
		}
	}
	// These are far more than a node can serve. They are no quota, but keep a looping client
	// from filling the node's queues.
	def(&l.PerPrincipal, 50_000, 50_000)
	def(&l.PerAddress, 100_000, 100_000)
	// A secret has 256 random bits, so this only keeps a broken client from filling the logs.
	def(&l.Failures, 10, 100)
	return l
}

// API serves the API listener.
type API struct {
	Config
	reader       *transport.Reader
	stamper      *transport.Stamper
	principals   *transport.Buckets
	addresses    *transport.Buckets
	failures     *transport.Buckets
	counters     *transport.Metrics
	streams      streams
	caDependents health.Dependents
	revokedLists health.RevocationLists
	archive      health.ArchiveCache
	endings      cached[health.Endings]
	lateCerts    cached[dueCertificates]
	dueCerts     cached[dueCertificates]
	keyProblems  cached[health.KeyScan]
	calendar     cached[wire.Calendar] // of the usual time range: consoles ask for it again and again
	certCounts   cached[certificateCounts]
	soon         cached[[]dated]

	scopedCalendars sync.Map // a *scopedCalendar for each principal that reads only some certificates
	keys            transport.Bodies
	operations      []*route
	describes       func() ([]byte, error) // the OpenAPI description, made for the first request
	handler         http.Handler
	router          *http.ServeMux

	memberLists  *transport.Buckets
	collecting   *memberSlots
	tunnels      *tunnelSlots
	uploads      *uploadBudget
	leaderLink   leaderLink
	failedSigner atomic.Pointer[string] // the API address at which a relayed signing request last failed

	confirmations        *admission.Keyed // by principal
	refusedConfirmations *transport.RouteMetrics

	stopOnce sync.Once
	stopping chan struct{} // closed to end held requests
}

// New makes an API. It starts nothing.
func New(c Config) *API {
	c.Limits = c.Limits.withDefaults()
	if c.Clock == nil {
		c.Clock = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.Sets = cmp.Or(c.Sets, new(publish.Cache))
	a := &API{
		Config:     c,
		reader:     &transport.Reader{Ledger: c.Service.Ledger()},
		stamper:    transport.NewStamper(c.Node),
		principals: transport.NewBuckets(c.Limits.PerPrincipal, nil),
		addresses:  transport.NewBuckets(c.Limits.PerAddress, nil),
		failures:   transport.NewBuckets(c.Limits.Failures, nil),
		stopping:   make(chan struct{}),

		memberLists: transport.NewBuckets(memberListRate, nil),
		collecting:  newMemberSlots(),
		tunnels:     &tunnelSlots{free: c.Limits.maxTunnels(), held: map[string]int{}},
		uploads:     &uploadBudget{free: uploadBudgetBytes, held: map[string]int64{}},
	}
	a.certCounts.costly = true
	a.operations = routes()
	a.describes = sync.OnceValues(func() ([]byte, error) { return json.MarshalIndent(describe(a.operations), "", " ") })
	a.counters = transport.NewMetrics(c.Metrics)
	a.confirmations = admission.NewKeyed(confirmationSlots, confirmationQueueTimeout)
	a.refusedConfirmations = a.counters.Route("queue confirmations")
	for _, r := range a.operations {
		r.metrics = a.counters.Route(r.name)
	}
	if c.Metrics != nil {
		c.Metrics.MustRegister(problemCollector{a})
	}
	a.handler = a.mux()
	return a
}

// Handler returns the API without the limits of the listener.
func (a *API) Handler() http.Handler { return a.handler }

// Stop ends requests that are held for a level or an event.
func (a *API) Stop() { a.stopOnce.Do(func() { close(a.stopping) }) }

// Drop empties the caches. It is called when a right has ended.
func (a *API) Drop() {
	a.keys.Drop()
	a.Sets.Drop()
}

// Serve serves the listener until ctx ends. It asks for client certificates without requiring
// them. The state says to whom a certificate belongs.
func (a *API) Serve(ctx context.Context, l net.Listener, c *tls.Config) error {
	o := a.Limits.Server
	o.Logger, o.OnShutdown, o.Metrics, o.Authenticates = a.Logger, a.Stop, a.Metrics, a.authenticates
	if c != nil {
		c = c.Clone()
		c.ClientAuth = tls.RequestClientCert
		o.TLS = c
	}
	return transport.Serve(ctx, l, a.handler, o)
}

// mux routes requests by method and path. Unknown paths also get an error object.
func (a *API) mux() http.Handler {
	m := http.NewServeMux()
	a.router = m
	byPath := map[string][]string{}
	for _, r := range a.operations {
		if r.anonymous() {
			m.Handle(r.method+" "+r.pattern, a.serve(r))
		} else {
			m.Handle(r.method+" "+r.pattern, authenticated{a.serve(r)})
		}
		if r.kind == probe { // load balancers such as HAProxy probe with OPTIONS by default
			m.HandleFunc(http.MethodOptions+" "+r.pattern, a.serve(r))
		}
		byPath[r.pattern] = append(byPath[r.pattern], r.method)
	}
	for pattern, methods := range byPath {
		m.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Allow"] = methods
			transport.WriteError(w, wire.Errorf(wire.MethodNotAllowed, "%s takes %v, not %.20q", r.URL.Path, methods, r.Method))
		})
	}
	if a.Pages != nil {
		m.Handle(wire.PathConsole, a.Pages)
		m.Handle(strings.TrimSuffix(wire.PathConsole, "/"), a.Pages)
	}
	m.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		e := wire.Errorf(wire.NotFound, "there is no path %.100q", r.URL.Path).WithHint("GET " + wire.PathOpenAPI)
		e.Unrecognized = true
		transport.WriteError(w, e)
	})
	dispatch := transport.Dispatch(m)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { dispatch.ServeHTTP(w, withoutSlash(r)) })
}

// authenticated marks the handler of a route that requires a credential.
type authenticated struct{ http.Handler }

// authenticates reports whether r has a credential, and its route checks it.
func (a *API) authenticates(r *http.Request) bool {
	h, _ := a.router.Handler(withoutSlash(r))
	_, checked := h.(authenticated)
	return checked && (len(r.Header["Authorization"])+len(r.Header["Cookie"]) > 0 || transport.PeerSPKI(r) != "")
}

// withoutSlash serves /v1/keys/ as /v1/keys. No path of the API ends with a slash, but
// programs often add one when they join a base and a path.
func withoutSlash(r *http.Request) *http.Request {
	if p := r.URL.Path; len(p) > 1 && p[len(p)-1] == '/' && p[len(p)-2] != '/' {
		plain, at := *r, *r.URL
		at.Path, at.RawPath = p[:len(p)-1], strings.TrimSuffix(at.RawPath, "/")
		plain.URL = &at
		return &plain
	}
	return r
}
