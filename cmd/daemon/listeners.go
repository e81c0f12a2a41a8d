package daemon

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/timestamp"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/console"
	"github.com/chancery-project/chancery/transport/public"
)

// startListeners opens the API, public, Vault, EST and metrics listeners.
func (d *Daemon) startListeners(ctx context.Context) error {
	ctx, d.closeListeners = context.WithCancel(ctx)
	most, err := d.maxConnections()
	if err != nil {
		return err
	}
	apiProxies, publicProxies, err := d.config.Proxies.parse()
	if err != nil {
		return err
	}
	limits := transport.ServerOptions{MaxConnections: most, Logger: d.log, Metrics: d.metrics, Proxies: apiProxies}
	peers := newRelayTransport(d.relayTLS(), d.memberDialer(relayConnectTimeout))
	var pages http.Handler
	if d.config.Console {
		pages = console.NewWithSSO(consoleSessions{d}, consoleSSO{d}, time.Now)
		pages = &consoleRelay{local: pages, self: d.node.NodeID(), view: d.node.View, peers: peers}
	}
	d.traffic.Store(&trafficCheck{self: d.node.NodeID(), view: d.node.View, peers: peers, impaired: d.impaired})
	d.api = api.New(api.Config{Pages: pages, Node: d.config.NodeName, Version: d.version, Service: d.service, Signer: d.signer, Issuing: d.issuing, ACME: d.acme, Consumers: d.consumers, TestTokens: d.testTokenCollector(), Sets: d.sets, Logger: d.log, Metrics: d.metrics, Ready: d.readyFor,
		ForwardTransport: peers,
		Connected:        newConnectedNodes(d.node.NodeID(), d.node.View, peers).addrs,
		ReadUnregistered: d.readUnregistered,
		HoldFormat:       d.config.HoldFormat,
		PublicURL:        d.publicURL(), TLSHosts: d.config.TLS.Hosts, Journal: d.journal, ReadJournal: d.readJournal, Tally: d.usage.Count, Cluster: d.clusterStatus, Deprecated: d.collectDeprecated, Fencing: d.fencing, AwaitFence: d.node.AwaitFence, Partition: d.provision, Snapshot: d.writeSignedSnapshot, CopyArchive: d.archive.Copy, EncodeJoinToken: d.encodeJoinToken, Certify: d.certify, IsNode: d.isMember,
		Inventory: d.provision.State, Members: d.members, CRLs: d.crls, LostEntries: caller{d.client},
		Limits: api.Limits{PerPrincipal: rate(d.config.Limits.RequestsPerSecond), Server: limits}})
	d.caches.add(d.api.Drop)
	callers, err := net.Listen("tcp", d.config.Listen.API)
	if err != nil {
		return fmt.Errorf("listen for the API: %w", err)
	}
	apiTLS, publicTLS, vaultTLS, estTLS, err := d.listenerTLS()
	if err != nil {
		return err
	}
	d.serveRequests("the API", func() error { return d.api.Serve(ctx, callers, apiTLS) })

	verifiers, err := net.Listen("tcp", d.config.Listen.Public)
	if err != nil {
		return fmt.Errorf("listen for the public: %w", err)
	}
	config := public.Config{Node: d.config.NodeName, Ledger: d.node, Sets: d.sets, Attestor: d.attestor, Logger: d.log, Metrics: d.metrics,
		PublicURL: d.publicURL(), Ready: d.readyFor, Fetched: d.consumers.NoteFetch, CRLs: d.crls, OCSP: d.responder, PerAddress: rate(d.config.Limits.AnonymousPerSecond), ACME: d.acmeHTTP,
		DiskFree: d.reserve.Free, CRLGate: d.crlGate, StartGate: d.crlStart, Timestamps: timestamp.New(d.node, d.signer, time.Now),
		TimestampQuota: quota("timestamp requests", d.config.Limits.TimestampsPerMinute, time.Minute)}
	pub := public.New(config)
	d.caches.add(pub.Drop)
	options := limits
	options.Proxies = publicProxies
	if !d.config.TLS.PlainPublic {
		options.TLS, options.PlainToo = publicTLS, true // verifiers ask for CRLs and OCSP without TLS (RFC 5280 section 8)
	}
	d.serveRequests("the public", func() error { return transport.Serve(ctx, verifiers, pub, options) })
	if err := d.startVault(ctx, pub, vaultTLS, most); err != nil {
		return err
	}
	if err := d.startEST(ctx, estTLS, most); err != nil {
		return err
	}

	if d.config.Listen.Metrics == "off" {
		return nil
	}
	scrapers, err := net.Listen("tcp", d.config.Listen.Metrics)
	if err != nil {
		return fmt.Errorf("listen for metrics: %w", err)
	}
	metrics := public.Metrics(config, d.metrics)
	if d.config.Pprof {
		metrics = withProfiles(metrics)
	}
	d.serve("metrics", func() error {
		return transport.Serve(ctx, scrapers, metrics, transport.ServerOptions{MaxConnections: maxScrapers, Logger: d.log, Metrics: d.metrics})
	})
	return nil
}

// A translator serves another protocol by calling the API's handler.
type translator interface {
	http.Handler
	Authenticates(*http.Request) bool
}

func (d *Daemon) serveTranslator(ctx context.Context, clients, addr string, h translator, o transport.ServerOptions) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("listen for %s: %w", clients, err)
	}
	o.Authenticates, o.Logger, o.Metrics = h.Authenticates, d.log, d.metrics
	d.serveRequests(clients, func() error { return transport.Serve(ctx, l, h, o) })
	return nil
}

func rate(perSecond float64) transport.Rate {
	if perSecond <= 0 {
		return transport.Rate{}
	}
	return transport.Rate{PerSecond: perSecond, Burst: max(1, int(perSecond))}
}

// quota allows each address n requests per period, which may all arrive at once.
func quota(what string, n int, period time.Duration) *transport.Quota {
	n = min(n, math.MaxInt32) // the total is a multiple of it
	return transport.NewQuota(what, transport.Rate{PerSecond: float64(n) / period.Seconds(), Burst: n}, nil)
}

// clientTLS returns the TLS configuration for connections to the API of other nodes.
func (d *Daemon) clientTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, // verified below
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := d.verifyPeer(s.PeerCertificates)
			return err
		}}
}

func (d *Daemon) publicURL() string {
	scheme := "https://"
	if d.config.TLS.PlainPublic {
		scheme = "http://"
	}
	return scheme + d.config.Advertise.Public
}

// certify makes a certificate for a principal's own key.
func (d *Daemon) certify(principal string, public crypto.PublicKey) (*x509.Certificate, error) {
	return d.files.ca.IssuePrincipal(principal, public, adminLifetime, time.Now())
}

// encodeJoinToken makes the text of a token and the command that uses it.
func (d *Daemon) encodeJoinToken(s authority.JoinSecret) (token, command string, err error) {
	return authority.NewJoinToken(d.node.View(), s).Encode(), "chancery join --config /etc/chancery/chancery.toml --token-file TOKEN_FILE", nil
}

// signsAtAll returns why the cluster does not let a node sign.
func signsAtAll(row *lifecycle.Node) error {
	switch {
	case row.Signs():
		return nil
	case row.Status != lifecycle.Member:
		return fmt.Errorf("this node may not sign: node %s is %s", row.Name, row.Status)
	}
	return fmt.Errorf("this node may not sign: node %s has not got the role signer", row.Name)
}

// readyFor returns why this node cannot answer reads (what = ""), answer them from a fresh state,
// or sign, for load balancers.
func (d *Daemon) readyFor(what string) error {
	if d.stopping.Load() {
		return errors.New("this node is stopping")
	}
	v := d.node.View()
	row := v.Node(d.node.NodeID())
	if row == nil || row.Status == lifecycle.Removed {
		return errors.New("this node is not a member yet")
	}
	if what != transport.ReadyForSign {
		if err := cmp.Or(d.crlGate.CheckReady(), d.crlStart.Check()); err != nil {
			return err
		}
		if issuing.AwaitsFirstNodeTLS(v, row, lifecycle.Instant(time.Now().UnixMilli())) {
			return errors.New("this node has just joined, and is waiting for its certificate for tls_names")
		}
	}
	switch what {
	case "":
		return d.node.CheckCaughtUp()
	case transport.ReadyForTraffic:
		if err := d.node.CheckCaughtUp(); err != nil {
			return err
		}
		return d.traffic.Load().check()
	case transport.ReadyForHealthy:
		if err := cmp.Or(d.node.CheckCaughtUp(), d.checkHealthy()); err != nil {
			return err
		}
		if d.readyFor(transport.ReadyForSign) == nil {
			d.traffic.Load().discardSearch()
		}
		return nil
	case transport.ReadyForFresh:
		if _, err := d.node.Read(context.Background(), ledger.Freshness{Level: ledger.Bounded}); err != nil { // does not wait
			return err
		}
		return d.node.CheckClock()
	}
	if err := signsAtAll(row); err != nil {
		return err
	}
	if h := d.store.Health(); !h.OK {
		return fmt.Errorf("the key store: %s", h.Why)
	}
	if err := d.journal.CheckStorage(); err != nil {
		return err
	}
	return d.signer.CheckSigning(v)
}
