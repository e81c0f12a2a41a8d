package client

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Config says which cluster to talk to, and with which credentials.
type Config struct {
	// Addrs are the nodes' API listeners, host:port or https://host:port. They are tried in
	// this order until the client has found out which of them is the nearest. Concurrent
	// signing calls are spread over them. http:// is accepted for loopback addresses only.
	Addrs []string
	// Public are the nodes' public listeners, which serve status answers and trust sets:
	// host:port, or http:// for any host, because the answers are verified by their
	// signature. Empty = ask the members for their addresses.
	Public []string
	// Cluster is the id of the cluster. Statements of another cluster are refused. "" = the
	// cluster of the CA bundle.
	Cluster string
	// Skew is the accepted difference between the clocks here and on the nodes when dates of
	// statements are checked. 0 = a minute.
	Skew time.Duration
	// CA or CAFile is the cluster's CA bundle. The system's roots are never used, because
	// anybody with a certificate from one of them could receive the token.
	//
	// The client learns the CAs of nodes that join and drops those of removed nodes. It never
	// changes the pool or the file. If CA contains anything but the node CAs of one cluster, the
	// client trusts exactly that pool. If no node can be verified or reached, the client reads
	// CAFile again, so a new bundle of the same cluster needs no restart.
	//
	// Instead of the bundle, either may hold only the root above the setting tls_issuer. Addrs must
	// then use one of tls_names. Such a client checks no revocation: it trusts a removed node until
	// that node's certificate expires.
	CA     *x509.CertPool
	CAFile string
	// CacheDir is where the client stores the nodes that it has learned. It requires CAFile.
	// "" = only in memory.
	CacheDir string
	// AllNodes lets calls fail over to every node that the client has learned. Otherwise they use
	// only Addrs; with CAFile, until the node at one of those addresses is removed from the cluster.
	AllNodes bool
	// Certificate, or CertFile and KeyFile, identify the caller by TLS.
	Certificate       *tls.Certificate
	CertFile, KeyFile string
	// Token, or TokenFile, identify the caller by a bearer token. The file is
	// read for each request. If the token came with a signing key, that must be in
	// TokenFile + ".key", or be returned by TokenSource or SignAs.
	Token, TokenFile string
	// TokenSource identifies the caller by a bearer token that changes, such as an ID token that
	// must be refreshed. It takes precedence over Token and TokenFile.
	TokenSource TokenSource
	// SignAs returns the key that signs changes. If it is nil, the client signs with the key of its
	// certificate or token, or else with one of the caller's SSH keys in ssh-agent. Without any of
	// these, it sends the change unsigned, which only a cluster with signed_changes=optional accepts.
	SignAs func() (ssh.Signer, error)
	// FallbackKey is called if the client has found no other key to sign a change with. It
	// may be nil, or return a nil key.
	FallbackKey func() (ssh.Signer, error)
	// Timeout limits one call with all its attempts, unless its context ends sooner. 0 = 30
	// s. A requested wait for a level is added to it. It does not interrupt the upload of a large
	// message that makes progress. Once Follower.Run or WatchTrustSet has been called, it and
	// AttemptTimeout are longer for their polls and for confirmations: by up to 6 ms for each instance,
	// and at most a minute.
	Timeout time.Duration
	// AttemptTimeout limits one attempt, so that a hanging node does not use up the whole
	// Timeout. 0 = 10 s.
	AttemptTimeout time.Duration
	// Patience limits how long a read looks for a node that knows a leader. An election takes
	// a few seconds, but a lost quorum may take any time. 0 = the whole Timeout.
	Patience time.Duration
	// Stale lets any node answer reads from its own state, however old it is, like
	// Consistency(wire.Stale) on every call. It does not affect changes and signatures.
	Stale bool
	// OnAnswer is called for every answer, like the option of that name. It may be nil.
	OnAnswer func(addr string, h http.Header)
	// OnRecovery is called when the cluster was recovered or restored and may have lost changes
	// that this client has seen. If it returns true, the client continues in the new epoch. If it
	// is nil or returns false, calls fail with *EpochChanged. It must not send requests.
	OnRecovery func(EpochChanged) bool
	// SignDeadline is the age limit for signatures: one that arrives later than this after
	// its request was sent is discarded. 0 = 2 s. It must not exceed the cluster's
	// request_age, because *settled* would then not cover this client. For a large message, it
	// begins when the last byte is sent.
	SignDeadline time.Duration
	// Dial connects to a node, for instance through a tunnel. TLS runs on top of it. nil = a
	// plain connection, or one through the HTTP proxy in the environment variable CHANCERY_PROXY.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Logger receives failed attempts at debug level. nil = none.
	Logger *slog.Logger
}

const (
	defaultTimeout = 30 * time.Second
	defaultAttempt = 10 * time.Second
	defaultSign    = 2 * time.Second
	dialTimeout    = 3 * time.Second
	maxConnsIdle   = 64
)

// Client talks to one cluster.
type Client struct {
	cfg      Config
	http     *http.Client
	token    *token
	log      *slog.Logger
	trips    *distances // to the nodes
	workload workload
	tls      *tls.Config
	pool     connectionPool

	fleetSize       atomic.Int64              // the number of instances of the consumer, from its last confirmation
	trustSetChanged atomic.Pointer[time.Time] // when a watched trust set last changed; nil = never

	ignoresProxy bool // the host sets https_proxy, but the client connects directly

	configured []string // base URLs of Config.Addrs
	view       atomic.Pointer[memberView]
	allNodes   atomic.Bool
	gateway    atomic.Pointer[string] // a configured base URL that works and is not a member's

	trustMu sync.Mutex  // guards the next two fields and stores to view, so that the cache matches the view
	caFile  *memberView // of Config.CAFile, as last read
	cache   memberCache

	statusTrust   statusTrust
	lastSigner    atomic.Pointer[statementSigner]
	namesReserved atomic.Bool // a configured address has presented a certificate from tls_issuer

	certificateKey crypto.PrivateKey // nil without a client certificate

	recoveryMu sync.Mutex // serializes calls of OnRecovery

	reads       sync.Map // path to the digest of the last read; see rememberRead
	nodeLookups sync.Map // node ID to the name that the caller looked up; see checkNodeNames

	mu     sync.Mutex
	nodes  []string // base URLs; the first is tried first
	leader string   // base URL that a redirect named, "" = unknown
	public []string // base URLs of public listeners; the first is tried first
	anchor anchor

	refresh *refresh          // the latest one, or nil
	widened bool              // nodes includes the learned members
	detours map[string]detour // by path

	referrers map[string]string // by base URL, the node that last pointed to it
}

// New makes a client. It reads the files that cfg names, and opens no connection.
func New(cfg Config) (*Client, error) {
	if cfg.Timeout <= 0 {
		cfg.Timeout = defaultTimeout
	}
	if cfg.AttemptTimeout <= 0 {
		cfg.AttemptTimeout = defaultAttempt
	}
	if cfg.SignDeadline <= 0 {
		cfg.SignDeadline = defaultSign
	}
	ignoresProxy, err := cfg.setDefaultDial()
	if err != nil {
		return nil, err
	}
	trips := newDistances(cfg.Dial)
	cfg.Dial = trips.connect
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	if len(cfg.Addrs) == 0 {
		return nil, fmt.Errorf("no address of the cluster: give at least one host:port of an api listener")
	}
	c := &Client{cfg: cfg, log: log, trips: trips, ignoresProxy: ignoresProxy, token: &token{text: cfg.Token, file: cfg.TokenFile, source: cfg.TokenSource}}
	secure := false
	for _, a := range cfg.Addrs {
		base, err := baseURL(a)
		if err != nil {
			return nil, err
		}
		secure = secure || strings.HasPrefix(base, "https:")
		c.nodes = append(c.nodes, base)
	}
	for _, a := range cfg.Public {
		base, err := publicURL(a)
		if err != nil {
			return nil, err
		}
		c.public = append(c.public, base)
	}
	c.configured = slices.Clone(c.nodes)
	view, err := cfg.trust(secure)
	if err != nil {
		return nil, err
	}
	c.caFile, c.cache = view, newMemberCache(cfg.CacheDir, cfg.CAFile, view)
	if view, err = c.cache.load(view); err != nil {
		log.Debug("ignore the member cache", "err", err)
	}
	c.view.Store(view)
	c.allNodes.Store(cfg.AllNodes)
	c.updateAddrs(false)
	if c.tls, err = cfg.tls(); err != nil {
		return nil, err
	}
	if len(c.tls.Certificates) > 0 {
		c.certificateKey = c.tls.Certificates[0].PrivateKey
	}
	if cfg.TokenFile != "" && cfg.TokenSource == nil {
		if _, err := c.token.read(); err != nil {
			return nil, err
		}
	}
	c.pool.current.Store(&http.Transport{
		Proxy:               nil, // cfg.Dial tunnels through a proxy, which would otherwise see the token
		DialContext:         cfg.Dial,
		DialTLSContext:      c.dialTLS,
		TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{}, // HTTP/1.1, so that a slow answer does not delay others
		MaxIdleConnsPerHost: maxConnsIdle,
		IdleConnTimeout:     wire.IdleTimeout - 5*time.Second, // before the server closes the connection
		DisableCompression:  true,

		MaxResponseHeaderBytes: 4 * wire.MaxRequestHeaderBytes,
	})
	c.http = &http.Client{Transport: &c.pool, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return c, nil
}

// setDefaultDial sets Dial if it is nil, and reports whether that bypasses the proxy in https_proxy.
// Many hosts set that variable for the internet, and must still reach the cluster directly.
func (cfg *Config) setDefaultDial() (ignoresProxy bool, err error) {
	if cfg.Dial != nil {
		return false, nil
	}
	proxy, err := config.ProxyDialer()
	switch {
	case err != nil:
		return false, err
	case proxy == nil:
		cfg.Dial = redialing(dialer.DialContext)
		return os.Getenv("https_proxy")+os.Getenv("HTTPS_PROXY") != "", nil
	case slices.ContainsFunc(cfg.Addrs, func(addr string) bool { return strings.HasPrefix(strings.ToLower(addr), "http://") }):
		return false, errors.New("an http:// address would reveal credentials to the proxy: use https, or unset CHANCERY_PROXY")
	}
	cfg.Dial = proxy
	return false, nil
}

// Close closes idle connections. Running calls continue. With Config.CacheDir, it waits up to two
// seconds for a member list that is being fetched.
func (c *Client) Close() {
	c.stopRefresh()
	c.http.CloseIdleConnections()
}

// Addrs returns the base URLs that the client knows, the preferred one first.
func (c *Client) Addrs() []string {
	c.mu.Lock()
	list := slices.Clone(c.nodes)
	c.mu.Unlock()
	c.trips.sort(list)
	return list
}

func baseURL(addr string) (string, error) {
	if !strings.Contains(addr, "://") {
		addr = "https://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", fmt.Errorf("address %q: write it like node1.example.com:7600", addr)
	}
	if u.Port() == "" {
		return "", fmt.Errorf("address %q has no port: api listeners have 7600 by default", addr)
	}
	switch u.Scheme {
	case "https":
	case "http":
		if ip := net.ParseIP(u.Hostname()); u.Hostname() != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return "", fmt.Errorf("address %q: credentials go over https only; http is for loopback", addr)
		}
	default:
		return "", fmt.Errorf("address %q: the scheme is https", addr)
	}
	return u.Scheme + "://" + u.Host, nil
}

// trust returns the configured CAs.
func (cfg *Config) trust(needed bool) (*memberView, error) {
	if cfg.CAFile != "" {
		var certs []*x509.Certificate
		b, err := readFile(cfg.CAFile, userinput.MaxCertificateFile)
		if err == nil {
			certs, err = userinput.Certificates(cfg.CAFile, b)
		}
		if err != nil {
			return nil, fmt.Errorf("read the cluster's CA: %w", err)
		}
		return viewOfFile(certs).withoutFormerVoters(b), nil
	}
	if cfg.CA == nil && needed {
		return nil, fmt.Errorf("no CA of the cluster: name its bundle, the ca.pem that `chancery init` or `dev` wrote")
	}
	return viewOfPool(cfg.CA), nil
}

func (cfg *Config) tls() (*tls.Config, error) {
	t := &tls.Config{
		// Nodes recognize a client that trusts their CAs by these two values.
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{"http/1.1"},
		// This is safe: handshake sets verifyServer instead of Go's check. A node is identified
		// by the URI in its certificate, because its address may change.
		InsecureSkipVerify: true,
	}
	switch {
	case cfg.Certificate != nil:
		t.Certificates = []tls.Certificate{*cfg.Certificate}
	case cfg.CertFile != "" || cfg.KeyFile != "":
		if cfg.CertFile == "" || cfg.KeyFile == "" {
			return nil, errors.New("a client certificate needs its file and that of its private key: --cert and --cert-key")
		}
		pair, err := loadPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("read the client certificate: %w", err)
		}
		t.Certificates = []tls.Certificate{pair}
	}
	return t, nil
}

var dialer = &net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}

var errOutsideValidity = errors.New("the server's certificate is not valid by this host's clock")

// verifyServer accepts a node CA's certificate for a member (chancery://<cluster>/node/<id>), or any
// trusted CA's certificate for the dialled host. Other CAs may put such a URI in anyone's certificate.
func verifyServer(cs tls.ConnectionState, view *memberView, host string) error {
	if view.roots == nil {
		return fmt.Errorf("no CA of the cluster is known")
	}
	leaf := cs.PeerCertificates[0] // a TLS 1.3 server always sends one
	between := x509.NewCertPool()
	for _, cert := range cs.PeerCertificates[1:] {
		between.AddCert(cert)
	}
	root, err := nodetrust.Verify(leaf, x509.VerifyOptions{Roots: view.roots, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}, view.memberCAs)
	if err != nil {
		if id := view.differentCluster(leaf); id != "" {
			err = fmt.Errorf("%w (its ID is %.32q, not %q): %w", errDifferentCluster, id, view.cluster, err)
		} else if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			return fmt.Errorf("%w: %w", errOutsideValidity, err)
		}
		return fmt.Errorf("%w: %w", errUntrustedCertificate, err)
	}
	if clusterOfCA(root) != "" && len(leaf.URIs) == 1 && leaf.URIs[0].Scheme == "chancery" && strings.HasPrefix(leaf.URIs[0].Path, "/node/") {
		return nil
	}
	if err := leaf.VerifyHostname(host); err != nil {
		return fmt.Errorf("the server is no node of a Chancery cluster: %w", err)
	}
	return nil
}
