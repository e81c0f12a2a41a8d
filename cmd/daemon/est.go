package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/est"
	"github.com/chancery-project/chancery/transport"
)

// EST configures the listener for Enrollment over Secure Transport.
type EST struct {
	Labels []string `toml:"labels"` // ISSUER.PROFILE; the first also serves paths without a label
}

func (c *Config) parseEST() (labels []est.Label, proxies transport.TrustedProxies, err error) {
	if labels, err = est.ParseLabels(c.EST.Labels); err != nil {
		return nil, proxies, fmt.Errorf("est.labels: %w", err)
	}
	if c.Listen.servesEST() && len(labels) == 0 {
		return nil, proxies, errors.New(`listen.est requires est.labels: list at least one ISSUER.PROFILE, such as "tls.devices"`)
	}
	if len(c.Proxies.EST) > 0 {
		if proxies, err = transport.ParseTrustedProxies(c.Proxies.EST, transport.ProxyProtocol); err != nil {
			return nil, proxies, fmt.Errorf("trusted_proxies.est: %w", err)
		}
	}
	return labels, proxies, nil
}

// startEST opens the EST listener, if one is configured. It presents the certificates of base.
func (d *Daemon) startEST(ctx context.Context, base *tls.Config, connections int) error {
	if !d.config.Listen.servesEST() {
		return nil
	}
	labels, proxies, err := d.config.parseEST()
	if err != nil {
		return err
	}
	h := est.New(est.Config{Labels: labels, API: d.api.Handler(), Ledger: d.node, Clock: time.Now, Logger: d.log})
	return d.serveTranslator(ctx, "EST clients", d.config.Listen.EST, h,
		transport.ServerOptions{TLS: d.estTLS(base), Proxies: proxies, MaxConnections: connections})
}

func (d *Daemon) estTLS(base *tls.Config) *tls.Config {
	c := base.Clone()
	c.ClientAuth = tls.RequestClientCert // a renewal compares it with the stored certificate
	c.SessionTicketsDisabled = true      // a resumed session would not prove possession of the key
	c.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		// Some devices send no server name, and would reject the certificate from the node's own CA.
		named := *hello
		if cluster := d.node.View().Cluster(); cluster != nil && len(cluster.Settings.TLSNames) > 0 {
			named.ServerName = cmp.Or(hello.ServerName, cluster.Settings.TLSNames[0])
		}
		return base.GetCertificate(&named)
	}
	return c
}
