package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport"
)

// browserCert is a certificate from a CA that browsers trust. The API and public listeners use it
// for clients that ask for a name in it.
type browserCert struct {
	certFile, keyFile string
	callers           func() []byte // the CAs of the callers' certificates, PEM
	log               *slog.Logger

	mu     sync.Mutex
	config *tls.Config
	read   time.Time
}

// browserCertKept is how long the certificate is cached. Its files may be replaced at any
// time.
const browserCertKept = time.Minute

func (b *browserCert) load(now time.Time) error {
	cert, err := tls.LoadX509KeyPair(b.certFile, b.keyFile)
	if err != nil {
		return fmt.Errorf("read tls.browser_cert and tls.browser_key: %w", err)
	}
	if len(cert.Leaf.DNSNames) == 0 {
		return errors.New("read tls.browser_cert: it is for no host name")
	}
	// A browser offers its user only certificates that were issued by these CAs.
	callers := x509.NewCertPool()
	callers.AppendCertsFromPEM(b.callers())
	b.read = now
	b.config = &tls.Config{MinVersion: tls.VersionTLS12, CipherSuites: transport.CipherSuites(), Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequestClientCert, ClientCAs: callers, NextProtos: []string{"h2", "http/1.1"}}
	return nil
}

// forClient implements tls.Config.GetConfigForClient. nil = the configuration of the
// listener.
func (b *browserCert) forClient(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	return b.configFor(hello), nil
}

// configFor returns the API listener's configuration with the certificate, or nil if the
// certificate is not for this client.
func (b *browserCert) configFor(hello *tls.ClientHelloInfo) *tls.Config {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); now.Sub(b.read) > browserCertKept {
		if err := b.load(now); err != nil {
			b.read = now
			b.log.Warn("the certificate for browsers stays as it is", "err", err)
		}
	}
	if hello.ServerName == "" || slices.Contains(hello.SupportedProtos, relayProtocol) || b.config.Certificates[0].Leaf.VerifyHostname(hello.ServerName) != nil {
		return nil
	}
	return b.config
}
