package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

// waitingListeners are the listeners of a node that cannot start yet. The API port stays closed,
// so that clients fail over at once.
type waitingListeners struct {
	log     *slog.Logger
	mux     *tlsmux.Mux
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// listen serves the bootstrap protocol and health checks.
func (b *bootstrapper) listen(ctx context.Context) (*waitingListeners, error) {
	var peers *bootstrap.Handler
	if b.peers != nil {
		peers = &bootstrap.Handler{Log: b.log, Secret: b.config.Cluster.readSecret, Status: func(bootstrap.Request) bootstrap.Status { return b.currentStatus() }}
	}
	return b.config.listenWhileWaiting(ctx, b.log, peers, func() string { return "this node is not a member yet: " + b.currentStatus().Reason })
}

// listenWhileWaiting serves health checks, and the bootstrap protocol unless peers is nil, until
// close is called.
func (c *Config) listenWhileWaiting(ctx context.Context, log *slog.Logger, peers *bootstrap.Handler, reason func() string) (_ *waitingListeners, err error) {
	ctx, cancel := context.WithCancel(ctx)
	l := &waitingListeners{log: log, cancel: cancel, mux: tlsmux.New(tlsmux.Config{Member: func(lifecycle.NodeID) bool { return false }})}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.close())
		}
	}()
	cert, err := temporaryCertificate()
	if err != nil {
		return nil, fmt.Errorf("create a temporary certificate: %w", err)
	}
	if peers != nil {
		if err := l.servePeers(c.Listen.Node, cert, *peers); err != nil {
			return nil, err
		}
	}
	_, proxies, err := c.Proxies.parse()
	if err != nil {
		return nil, err
	}
	health := waitingHealth(c.NodeName, log, reason)
	public := transport.ServerOptions{Logger: log, MaxConnections: maxScrapers, Proxies: proxies}
	if !c.TLS.PlainPublic {
		public.TLS, public.PlainToo = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*cert}}, true
	}
	if err := l.serveHealth(ctx, c.Listen.Public, public, health); err != nil {
		return nil, err
	}
	if c.Listen.Metrics != "off" {
		if err := l.serveHealth(ctx, c.Listen.Metrics, transport.ServerOptions{Logger: log, MaxConnections: maxScrapers}, health); err != nil {
			return nil, err
		}
	}
	return l, nil
}

func (l *waitingListeners) servePeers(addr string, cert *tls.Certificate, h bootstrap.Handler) error {
	port, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	l.mux.SetCertificate(cert)
	if err := l.mux.Start(port); err != nil {
		return err
	}
	routes := http.NewServeMux()
	routes.Handle("POST "+bootstrap.Path, h)
	l.run(func() error { return newJoinServer(routes, l.log).Serve(l.mux.Listener(tlsmux.Join)) })
	return nil
}

func (l *waitingListeners) serveHealth(ctx context.Context, addr string, o transport.ServerOptions, h http.HandlerFunc) error {
	port, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("listen for health checks: %w", err)
	}
	l.run(func() error { return transport.Serve(ctx, port, h, o) })
	return nil
}

func (l *waitingListeners) run(serve func() error) {
	l.running.Go(func() {
		if err := serve(); err != nil && !errors.Is(err, net.ErrClosed) {
			l.log.Error("a listener failed", "err", err)
		}
	})
}

func (l *waitingListeners) close() error {
	l.cancel()
	err := l.mux.Close()
	l.running.Wait()
	return err
}

func (l *waitingListeners) closeOrWarn() {
	if err := l.close(); err != nil {
		l.log.Warn("close the temporary listeners", "err", err)
	}
}

// waitingHealth responds to /livez with 200, and to everything else with 503 and the reason.
func waitingHealth(node string, log *slog.Logger, reason func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		health := wire.Health{OK: r.URL.Path == wire.PathLive, Node: node}
		w.Header().Set("Content-Type", wire.TypeJSON)
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Connection", "close")
		if !health.OK {
			health.Why = wire.Text(reason())
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if err := json.NewEncoder(w).Encode(health); err != nil {
			log.Debug("respond to a health check", "err", err)
		}
	}
}

// temporaryCertificate returns a self-signed certificate that proves nothing.
func temporaryCertificate() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{DNSNames: []string{temporaryName}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// temporaryName is the DNS name in a temporaryCertificate.
const temporaryName = "bootstrap.invalid"

// IsOwnCertificate reports whether cert is the node's TLS certificate, or the temporary one of a
// node that cannot start yet. It tells a node from other programs, and authenticates nothing.
func IsOwnCertificate(c Config, cert *x509.Certificate) bool {
	if slices.Contains(cert.DNSNames, temporaryName) {
		return true
	}
	id, err := NodeID(c)
	return err == nil && string(id) == identity.SPKIHashOf(cert)
}
