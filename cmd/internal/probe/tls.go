package probe

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"syscall"
	"time"
)

// TLS alerts, from RFC 8446, section 6.
const (
	alertHandshakeFailure   tls.AlertError = 40
	alertBadCertificate     tls.AlertError = 42
	alertCertificateRevoked tls.AlertError = 44
	alertCertificateUnknown tls.AlertError = 46
	alertUnknownCA          tls.AlertError = 48
	alertAccessDenied       tls.AlertError = 49
	alertDecryptError       tls.AlertError = 51
)

// isAlert reports whether the server has sent one of the alerts, or any if none is given. crypto/tls
// exports no type for a received alert.
func isAlert(err error, alerts ...tls.AlertError) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" &&
		(len(alerts) == 0 || slices.ContainsFunc(alerts, func(a tls.AlertError) bool { return a.Error() == op.Err.Error() }))
}

// alertVerdict interprets an alert about the certificate, and returns any other error unchanged.
func alertVerdict(err error) (verdict, error) {
	switch {
	case isAlert(err, alertCertificateRevoked):
		return verdict{revoked, err.Error()}, nil
	case isAlert(err, alertUnknownCA):
		return verdict{unknownCA, err.Error()}, nil
	case isAlert(err, alertBadCertificate, alertCertificateUnknown):
		return verdict{rejected, err.Error()}, nil
	case isAlert(err):
		return verdict{unclear, err.Error()}, nil
	}
	return verdict{}, explainTLS(err)
}

func explainTLS(err error) error {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("use the name in the server's certificate and put its root in SSL_CERT_FILE, or probe 127.0.0.1: %w", err)
	}
	return err
}

func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// tlsConfig verifies a remote server, so that nobody on the network can fake a rejection. A server on
// this machine rarely has a certificate for the loopback address. There is no session cache, because a
// resumed session would skip the check of the client's certificate; sessionLogins tests that separately.
func (p *Prober) tlsConfig(conn net.Conn, roots *x509.CertPool) *tls.Config {
	return &tls.Config{ServerName: p.url.Hostname(), RootCAs: roots, InsecureSkipVerify: p.isLocal(conn.RemoteAddr())}
}

// serverRoots returns the system's roots and those of the controls, which often certify the server too.
func serverRoots(controls []*item) *x509.CertPool {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	for _, c := range controls {
		roots.AddCert(c.chain[len(c.chain)-1])
	}
	return roots
}

// withClientCertificate calls use after a handshake in which it has presented cert.
func (p *Prober) withClientCertificate(ctx context.Context, roots *x509.CertPool, cert *tls.Certificate, use func(*tls.Conn) error) error {
	conn, done, err := p.dial(ctx)
	if err != nil {
		return err
	}
	defer done()
	config, requested := p.tlsConfig(conn, roots), false
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		requested = true
		return cert, nil
	}
	client := tls.Client(conn, config)
	switch err := client.Handshake(); {
	case !requested && (err == nil || isAlert(err)):
		return errors.New("the service does not request a client certificate in its handshake: check the port and the host name")
	case !requested && isNotTLS(err):
		return errNotTLS
	case err != nil:
		return err
	}
	return use(client)
}

var errNotTLS = errors.New("the service does not respond to a TLS handshake: check the port; if it starts TLS within its own protocol, as PostgreSQL does, run its client with --probe-exec")

func isNotTLS(err error) bool {
	_, otherProtocol := errors.AsType[tls.RecordHeaderError](err)
	return otherProtocol || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

var errNoAlert = errors.New("the service does not reject an untrusted certificate during the handshake: use an https URL, or its client in --probe-exec, and enrol with --probe-key or pass --probe-keys")

// handshakes returns the protocol for tls URLs. It presents certificates without their private keys, so
// every handshake fails. A server that trusts the certificate proceeds to the signature, and so sends
// another alert than for a self-signed certificate.
func (p *Prober) handshakes(roots *x509.CertPool) protocol {
	try := func(ctx context.Context, chain [][]byte, public crypto.PublicKey) (verdict, error) {
		err := p.withClientCertificate(ctx, roots, &tls.Certificate{Certificate: chain, PrivateKey: wrongKey{public}}, func(conn *tls.Conn) error {
			_, err := conn.Read(make([]byte, 1)) // in TLS 1.3, the alert follows the client's last message
			return err
		})
		switch {
		case err == nil || errors.Is(err, io.EOF):
			return verdict{}, errNoAlert
		case isAlert(err, alertDecryptError, alertHandshakeFailure): // older versions of Java send the second
			return verdict{accepted, err.Error()}, nil
		}
		return alertVerdict(err)
	}
	return func(ctx context.Context, it *item) (offer, error) {
		forged, err := selfSigned()
		if err != nil {
			return nil, err
		}
		if v, err := try(ctx, forged.Certificate, forged.PrivateKey.(crypto.Signer).Public()); err != nil {
			return nil, err
		} else if v.outcome != rejected && v.outcome != unknownCA {
			return nil, errNoAlert
		}
		return func(ctx context.Context) (verdict, error) { return try(ctx, it.tlsChain(), it.cert.X509.PublicKey) }, nil
	}
}

// logins returns the protocol for https URLs with private keys, for servers that report an untrusted
// certificate with an HTTP status, like nginx, or by closing the connection, like Node.js.
func (p *Prober) logins(roots *x509.CertPool, keys keySet) protocol {
	try := func(ctx context.Context, cert *tls.Certificate) (status int, err error) {
		err = p.withClientCertificate(ctx, roots, cert, func(conn *tls.Conn) error {
			resp, err := p.get(conn, http.Header{}) //nolint:bodyclose // Close would read the body, and the connection is discarded
			if err == nil {
				status = resp.StatusCode
			}
			return err
		})
		return status, err
	}
	return func(ctx context.Context, it *item) (offer, error) {
		cert, err := keys.certificate(it)
		if err != nil {
			return nil, err
		}
		forged, err := selfSigned()
		if err != nil {
			return nil, err
		}
		refusal, err := try(ctx, forged)
		closes := errors.Is(err, errClosed)
		switch {
		case err != nil && !closes && !isAlert(err):
			return nil, explainTLS(err)
		case refusal/100 == 2:
			return nil, forgeryError("the service accepts a self-signed certificate: probe a URL that requires a trusted one")
		}
		return func(ctx context.Context) (verdict, error) {
			status, err := try(ctx, cert)
			text := fmt.Sprint("status ", status)
			switch {
			case closes && errors.Is(err, errClosed):
				return verdict{untrusted, err.Error()}, nil
			case errors.Is(err, errClosed), isAlert(err, alertAccessDenied): // from etcd and GnuTLS
				return verdict{failed, err.Error()}, nil
			case err != nil:
				return alertVerdict(err)
			case status/100 == 2:
				return verdict{accepted, text}, nil
			case status == refusal:
				return verdict{untrusted, text}, nil
			}
			return verdict{unclear, text + " instead of 200"}, nil
		}, nil
	}
}

// tlsChain returns what a client sends: the certificate and its chain, without a root.
func (it *item) tlsChain() [][]byte {
	chain := [][]byte{it.Certificate}
	for _, c := range it.chain {
		if !bytes.Equal(c.RawSubject, c.RawIssuer) {
			chain = append(chain, c.Raw)
		}
	}
	return chain
}

func selfSigned() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "chancery-probe"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// wrongKey creates signatures that are well-formed but invalid for its public key.
type wrongKey struct{ public crypto.PublicKey }

func (k wrongKey) Public() crypto.PublicKey { return k.public }

func (k wrongKey) Sign(random io.Reader, digest []byte, _ crypto.SignerOpts) ([]byte, error) {
	switch public := k.public.(type) {
	case *ecdsa.PublicKey:
		other, err := ecdsa.GenerateKey(public.Curve, random)
		if err != nil {
			return nil, err
		}
		return ecdsa.SignASN1(random, other, digest)
	case ed25519.PublicKey:
		_, other, err := ed25519.GenerateKey(random)
		if err != nil {
			return nil, err
		}
		return ed25519.Sign(other, digest), nil
	case *rsa.PublicKey: // generating a key is slow, and any number below the modulus is well-formed
		n, err := rand.Int(random, public.N)
		if err != nil {
			return nil, err
		}
		return n.FillBytes(make([]byte, public.Size())), nil
	}
	return nil, fmt.Errorf("cannot probe with a key of type %T", k.public)
}
