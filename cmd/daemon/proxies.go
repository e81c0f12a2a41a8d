package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
)

// TrustedProxies lists, for each listener, the proxies that may report a client's address.
type TrustedProxies struct {
	API          []string              `toml:"api"`
	APIHeader    transport.ProxyHeader `toml:"api_header"`
	Public       []string              `toml:"public"`
	PublicHeader transport.ProxyHeader `toml:"public_header"`
	Vault        []string              `toml:"vault"`
	VaultHeader  transport.ProxyHeader `toml:"vault_header"`
	EST          []string              `toml:"est"` // always the PROXY protocol, because TLS must end at the node
}

func (p TrustedProxies) parse() (api, public transport.TrustedProxies, err error) {
	if api, err = transport.ParseTrustedProxies(p.API, p.APIHeader); err != nil {
		return api, public, fmt.Errorf("trusted_proxies.api and api_header: %w", err)
	}
	if public, err = transport.ParseTrustedProxies(p.Public, p.PublicHeader); err != nil {
		return api, public, fmt.Errorf("trusted_proxies.public and public_header: %w", err)
	}
	return api, public, nil
}

func (p TrustedProxies) parseVault() (transport.TrustedProxies, error) {
	proxies, err := transport.ParseTrustedProxies(p.Vault, p.VaultHeader)
	if err != nil {
		return proxies, fmt.Errorf("trusted_proxies.vault and vault_header: %w", err)
	}
	return proxies, nil
}

// relayTLS returns the TLS configuration for relaying requests to the leader. The node's
// certificate lets the leader accept the client address that comes with them.
func (d *Daemon) relayTLS() *tls.Config {
	c := d.clientTLS()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return d.cert.TLS(), nil }
	return c
}

// verifyPeer returns the node that presented chain in a TLS handshake, unless it was removed. Like
// the node port, it recognizes the node by its key. The issuer would prove less: any member's CA
// can certify any key, and the bundle learns of a new member's CA only after a delay.
func (d *Daemon) verifyPeer(chain []*x509.Certificate) (lifecycle.NodeID, error) {
	if len(chain) == 0 {
		return "", fmt.Errorf("%w: the peer presented none", identity.ErrUntrusted)
	}
	id := lifecycle.NodeID(identity.SPKIHashOf(chain[0]))
	if !d.node.Member(id) {
		return "", fmt.Errorf("%w: node %s is not a member", identity.ErrUntrusted, id.Short())
	}
	if now := time.Now(); now.Before(chain[0].NotBefore) || now.After(chain[0].NotAfter) {
		return "", fmt.Errorf("node %s: %w", id.Short(), identity.ErrExpired)
	}
	return id, nil
}

// isMember reports whether chain is the certificate of a current member of the cluster.
func (d *Daemon) isMember(chain []*x509.Certificate) bool {
	id, err := d.verifyPeer(chain)
	if err != nil {
		return false
	}
	row := d.node.View().Node(id)
	return row != nil && row.Status == lifecycle.Member
}
