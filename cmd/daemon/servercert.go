package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// listenerTLS returns the TLS configurations of the API, public, Vault and EST listeners. For each client,
// they present the first of these that applies: tls.browser_cert, the certificate for the setting
// tls_names, and the certificate from the node's own CA.
func (d *Daemon) listenerTLS() (api, public, vault, est *tls.Config, err error) {
	issued := &issuedCert{node: d.node.NodeID(), view: d.node.View, own: d.cert.TLS}
	byName := func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		cert, err := issued.forClient(hello)
		if err != nil {
			d.log.Warn("cannot load the certificate for tls_names", "err", err)
		}
		if cert == nil {
			cert = d.cert.TLS()
		}
		return cert, nil
	}
	api = &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if pinsNodeCAs(hello) {
			return d.cert.TLS(), nil
		}
		return byName(hello)
	}}
	// No SDK connects to the Vault listener, and a Vault client in Go can look like one.
	vault = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: byName}
	// Devices trust only the issuer's root, so tls.browser_cert never applies to EST.
	est = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: byName}
	public = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: api.GetCertificate}
	files := d.config.TLS
	if files.APIMinVersion == "1.2" {
		api.MinVersion = tls.VersionTLS12
	}
	if files.BrowserCert == "" {
		return api, public, vault, est, nil
	}
	b := &browserCert{certFile: files.BrowserCert, keyFile: files.BrowserKey, callers: func() []byte { return d.cert.Bundle().PEM() }, log: d.log}
	if err := b.load(time.Now()); err != nil {
		return nil, nil, nil, nil, err
	}
	api.GetConfigForClient = b.forClient
	vault.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if c := b.configFor(hello); c != nil {
			return &c.Certificates[0], nil
		}
		return byName(hello)
	}
	if files.BrowserAPIOnly {
		return api, public, vault, est, nil
	}
	public.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if c := b.configFor(hello); c != nil && !pinsNodeCAs(hello) {
			return &c.Certificates[0], nil
		}
		return api.GetCertificate(hello)
	}
	return api, public, vault, est, nil
}

// extensionSCT is the TLS extension signed_certificate_timestamp (RFC 6962).
const extensionSCT = 18

// pinsNodeCAs reports whether a client is another node, or a CLI or SDK that trusts the node CAs.
//
// No chain verifies under both a node CA and an issuer's root, and released clients do not say what
// they trust. So they are recognized by their ClientHello: every release offers only TLS 1.3 and
// only HTTP/1.1, and requests SCTs. Browsers and Go's defaults offer more, and OpenSSL does not
// request SCTs. A client that trusts no node CA offers a second protocol.
func pinsNodeCAs(hello *tls.ClientHelloInfo) bool {
	return slices.Contains(hello.SupportedProtos, relayProtocol) ||
		slices.Equal(hello.SupportedProtos, []string{"http/1.1"}) && slices.Equal(hello.SupportedVersions, []uint16{tls.VersionTLS13}) &&
			slices.Contains(hello.Extensions, extensionSCT)
}

// issuedCert provides this node's certificate for the setting tls_names. The certificate is part of
// the replicated state, so it is available after a restart without a quorum.
type issuedCert struct {
	node lifecycle.NodeID
	view func() *state.View
	own  func() *tls.Certificate // has the identity key

	mu       sync.Mutex
	cert     *tls.Certificate // nil = none
	index    uint64           // of the state that cert was read from
	nextLoad time.Time
}

// issuedCertKept limits how often handshakes read the state file while the state keeps changing.
// It does not delay the first certificate, because the node reports ready as soon as the state has it.
const issuedCertKept = 250 * time.Millisecond

// forClient returns nil if the client should get the certificate from the node's own CA.
func (c *issuedCert) forClient(hello *tls.ClientHelloInfo) (cert *tls.Certificate, err error) {
	v, name, now := c.view(), strings.ToLower(hello.ServerName), time.Now()
	if v.Cluster() == nil || !slices.Contains(v.Cluster().Settings.TLSNames, name) {
		return nil, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if index := v.Position().Index; index != c.index && now.After(c.nextLoad) {
		if err = c.load(v, now); err == nil {
			c.index = index
		}
		if err != nil || c.cert != nil {
			c.nextLoad = now.Add(issuedCertKept)
		}
	}
	if c.cert == nil || now.After(c.cert.Leaf.NotAfter) {
		return nil, err
	}
	return c.cert, err
}

// load keeps the previous certificate if it fails.
func (c *issuedCert) load(v *state.View, now time.Time) error {
	chain, err := issuing.NodeTLSChain(v, c.node, lifecycle.Instant(now.UnixMilli()))
	if chain == nil {
		return err
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return fmt.Errorf("parse the certificate: %w", err)
	}
	c.cert = &tls.Certificate{Certificate: chain, PrivateKey: c.own().PrivateKey, Leaf: leaf}
	return nil
}
