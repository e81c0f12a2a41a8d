package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/vault"
	"github.com/chancery-project/chancery/transport"
)

// startVault opens the listener for Vault's clients, if one is configured.
func (d *Daemon) startVault(ctx context.Context, public http.Handler, config *tls.Config, connections int) error {
	if !d.config.Listen.servesVault() {
		return nil
	}
	proxies, err := d.config.Proxies.parseVault()
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", d.config.Listen.Vault)
	if err != nil {
		return fmt.Errorf("listen for Vault's clients: %w", err)
	}
	h := vault.New(vault.Config{API: d.api.Handler(), Public: public, Ledger: d.node, Clock: time.Now, Logger: d.log})
	options := transport.ServerOptions{TLS: config, PlainToo: true, Proxies: proxies, Authenticates: h.Authenticates,
		MaxConnections: connections, Logger: d.log, Metrics: d.metrics}
	d.serveRequests("Vault's clients", func() error { return transport.Serve(ctx, l, h, options) })
	return nil
}
