package daemon

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/vaultlogin"
	"github.com/chancery-project/chancery/cmd/internal/vault"
	"github.com/chancery-project/chancery/transport"
)

func init() {
	nodeProposals = append(nodeProposals,
		proposalBy("renew-vault-login", (*authority.Peer).RenewVaultLogin),
		proposalBy("revoke-vault-login", (*authority.Peer).RevokeVaultLogin))
}

// startVault opens the listener for Vault's clients, if one is configured.
func (d *Daemon) startVault(ctx context.Context, public http.Handler, config *tls.Config, connections int) error {
	if !d.config.Listen.servesVault() {
		return nil
	}
	proxies, err := d.config.Proxies.parseVault()
	if err != nil {
		return err
	}
	logins := &vaultlogin.Service{Ledger: d.node, Lease: d.node, Clock: time.Now, Secrets: d.acmeSecrets, CreateSecret: d.createACMESecret, Propose: d.propose}
	h := vault.New(vault.Config{Logins: logins, API: d.api.Handler(), Public: public, Ledger: d.node, Clock: time.Now, Logger: d.log, Deprecated: &d.deprecated})
	return d.serveTranslator(ctx, "Vault's clients", d.config.Listen.Vault, h,
		transport.ServerOptions{TLS: config, PlainToo: true, Proxies: proxies, MaxConnections: connections})
}

// createACMESecret has the leader create the secret that encrypts logins.
func (d *Daemon) createACMESecret(ctx context.Context) error {
	_, err := askLeader(ctx, d.reporter, verbCreateACMESecret, empty{}, func(ctx context.Context, _ empty) (empty, error) {
		return empty{}, d.reporter.self().CreateACMESecret(ctx)
	})
	return err
}
