package daemon

import (
	"context"
	"crypto/tls"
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
	h := vault.New(vault.Config{API: d.api.Handler(), Public: public, Ledger: d.node, Clock: time.Now, Logger: d.log, Deprecated: &d.deprecated})
	return d.serveTranslator(ctx, "Vault's clients", d.config.Listen.Vault, h,
		transport.ServerOptions{TLS: config, PlainToo: true, Proxies: proxies, MaxConnections: connections})
}
