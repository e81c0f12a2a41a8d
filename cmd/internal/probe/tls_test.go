package probe

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func newSerial() lifecycle.Serial {
	var random [13]byte
	rand.Read(random[:])
	return lifecycle.NewSerial(lifecycle.Instant(time.Now().UnixMilli()), random)
}

type testCA struct {
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
	pool *x509.CertPool
}

func newCA() *testCA {
	ca := &testCA{key: newKey(), pool: x509.NewCertPool()}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: rand.Text()}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	ca.cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, ca.key.Public(), ca.key))))
	ca.pool.AddCert(ca.cert)
	return ca
}

func (ca *testCA) issue(key crypto.Signer, edits ...func(*x509.Certificate)) wire.Sample {
	serial := newSerial()
	template := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:]), Subject: pkix.Name{CommonName: "client"},
		NotBefore: ca.cert.NotBefore, NotAfter: ca.cert.NotAfter, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, edit := range edits {
		edit(template)
	}
	return wire.Sample{SampleID: wire.SampleID{KID: kidOf(ca.key.Public()), Serial: serial.String()},
		Certificate: must(x509.CreateCertificate(rand.Reader, template, ca.cert, key.Public(), ca.key)), Chain: [][]byte{ca.cert.Raw}}
}

func certificates(sample wire.Sample, controls ...wire.Sample) *wire.Samples {
	s := &wire.Samples{Purpose: lifecycle.ForCertificate, Samples: []wire.Sample{sample}, Controls: controls}
	if lifecycle.IsSSHCertificate(sample.Certificate) {
		s.Purpose = lifecycle.ForSSH
	}
	return s
}

// verifying returns a server's configuration. Every staleEvery-th handshake ignores the revocation.
func (ca *testCA) verifying(revoked wire.Sample, staleEvery int32) *tls.Config {
	var handshakes atomic.Int32
	return &tls.Config{ClientCAs: ca.pool, ClientAuth: tls.RequireAndVerifyClientCert, SessionTicketsDisabled: true, VerifyConnection: func(c tls.ConnectionState) error {
		if n := handshakes.Add(1); bytes.Equal(c.PeerCertificates[0].Raw, revoked.Certificate) && (staleEvery == 0 || n%staleEvery != 0) {
			return errors.New("revoked")
		}
		return nil
	}}
}

func serveTLS(t *testing.T, config *tls.Config, handler http.HandlerFunc) (address string) {
	server := httptest.NewUnstartedServer(handler)
	server.TLS, server.Config.ErrorLog = config, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestTLS(t *testing.T) {
	ca, next := newCA(), newCA()
	sample, control := ca.issue(newKey()), ca.issue(newKey())
	rsaKey := must(rsa.GenerateKey(rand.Reader, 2048))
	_, edKey, _ := ed25519.GenerateKey(nil)
	rsaSample, edSample := ca.issue(rsaKey), ca.issue(edKey)
	expired := ca.issue(newKey(), func(c *x509.Certificate) { c.NotAfter = time.Now() })
	otherUsage := ca.issue(newKey(), func(c *x509.Certificate) { c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) })
	tls12 := ca.verifying(sample, 0)
	tls12.MaxVersion = tls.VersionTLS12
	for name, c := range map[string]struct {
		server  *tls.Config
		samples *wire.Samples
		want    string
	}{
		"current":                  {ca.verifying(sample, 0), certificates(sample, control), "tested"},
		"TLS 1.2":                  {tls12, certificates(sample, control), "tested"},
		"RSA":                      {ca.verifying(rsaSample, 0), certificates(rsaSample, ca.issue(rsaKey)), "tested"},
		"stale, Ed25519":           {ca.verifying(sample, 0), certificates(edSample, control), "accepted"},
		"stale":                    {ca.verifying(sample, 1), certificates(sample, control), "accepted"},
		"stale, no control":        {ca.verifying(sample, 1), certificates(sample), "accepted"},
		"one stale worker":         {ca.verifying(sample, 5), certificates(sample, control), "accepted"},
		"replaced CA":              {next.verifying(sample, 0), certificates(control, next.issue(newKey())), "tested"},
		"expired sample":           {ca.verifying(sample, 1), certificates(expired, control), "controls"},
		"control of another usage": {ca.verifying(sample, 0), certificates(sample, otherUsage), "controls"},
		"control of another type":  {ca.verifying(rsaSample, 0), certificates(rsaSample, control), "controls"},
		"no control":               {ca.verifying(sample, 0), certificates(sample), "nothing"},
		"rejects everything":       {next.verifying(sample, 0), certificates(sample, control), "refuses every valid certificate"},
		"checks after handshake":   {&tls.Config{ClientAuth: tls.RequestClientCert}, certificates(sample, control), "--probe-keys"},
		"no client certificates":   {&tls.Config{}, certificates(sample, control), "does not request"},
	} {
		t.Run(name, func(t *testing.T) {
			address := serveTLS(t, c.server, func(http.ResponseWriter, *http.Request) { t.Error("the probe has logged in") })
			check(t, newProber(t, Config{URL: "tls://" + address}).Run(t.Context(), c.samples), c.want)
		})
	}
}

// The server has no CRLs, and admits only the name web.
func TestRejectionForTheName(t *testing.T) {
	ca := newCA()
	named := func(name string) wire.Sample {
		return ca.issue(newKey(), func(c *x509.Certificate) { c.Subject.CommonName = name })
	}
	revokedDB, revokedWeb, db, web, mail := named("db"), named("web"), named("db"), named("web"), named("mail")
	p := newProber(t, Config{URL: "tls://" + serveTLS(t, &tls.Config{ClientCAs: ca.pool, ClientAuth: tls.RequireAndVerifyClientCert,
		VerifyConnection: func(c tls.ConnectionState) error {
			if c.PeerCertificates[0].Subject.CommonName != "web" {
				return errors.New("unknown client")
			}
			return nil
		}}, nil)})
	check(t, p.Run(t.Context(), certificates(revokedDB, web, db)), "controls")
	check(t, p.Run(t.Context(), certificates(revokedDB, web, mail)), "controls")
	check(t, p.Run(t.Context(), certificates(revokedDB, web)), "controls")
	both := certificates(revokedDB, web)
	both.Samples = append(both.Samples, revokedWeb)
	if r := p.Run(t.Context(), both); len(r.Accepted) != 1 || len(r.Rejected) != 0 {
		t.Errorf("with an older sample for web: %+v", r)
	}
}

func TestServiceWithoutTheNewCAKey(t *testing.T) {
	old, next := newCA(), newCA()
	revoked := next.issue(newKey())
	samples := certificates(revoked, next.issue(newKey()), old.issue(newKey()))
	r := newProber(t, Config{URL: "tls://" + serveTLS(t, old.verifying(wire.Sample{}, 0), nil)}).Run(t.Context(), samples)
	if len(r.Rejected) != 0 || !slices.Equal(r.Details.RefusedKeys, []string{revoked.KID}) {
		t.Errorf("got %+v with %+v, want no rejection and the new key refused", r, r.Details)
	}
}

func TestAcceptanceVoidsRejectionsOnItsList(t *testing.T) {
	ca := newCA()
	samples := certificates(ca.issue(newKey()), ca.issue(newKey()))
	samples.Samples = append(samples.Samples, ca.issue(newKey()))
	r := newProber(t, Config{URL: "tls://" + serveTLS(t, ca.verifying(samples.Samples[0], 0), nil)}).Run(t.Context(), samples)
	if len(r.Accepted) != 1 || len(r.Rejected) != 0 || len(r.Details.Refused) != 1 {
		t.Errorf("got %+v with %+v", r, r.Details)
	}
}

func TestRemoteServerNeedsACertificate(t *testing.T) {
	ca, key := newCA(), newKey()
	samples := certificates(ca.issue(newKey()), ca.issue(newKey()))
	own := ca.issue(key, func(c *x509.Certificate) { c.ExtKeyUsage, c.IPAddresses = nil, []net.IP{net.IPv4(127, 0, 0, 1)} })
	for want, certs := range map[string][]tls.Certificate{"SSL_CERT_FILE": nil, "tested": {{Certificate: [][]byte{own.Certificate}, PrivateKey: key}}} {
		config := ca.verifying(samples.Samples[0], 0)
		config.Certificates = certs
		p := newProber(t, Config{URL: "tls://" + serveTLS(t, config, nil)})
		p.isLocal = func(net.Addr) bool { return false }
		check(t, p.Run(t.Context(), samples), want)
	}
}

func TestLogin(t *testing.T) {
	ca, dir := newCA(), t.TempDir()
	issued := ca.withKeys(t, dir, "client", "client")
	sample, control := issued[0], issued[1]
	for name, c := range map[string]struct {
		sample, control, untrusted int // 0 = it closes the connection
		want                       string
	}{
		"current":            {400, 200, 400, "tested"},
		"stale":              {200, 200, 400, "accepted"},
		"not authorized":     {403, 200, 400, "status 403 instead of 200"},
		"accepts everything": {200, 200, 200, "accepts a self-signed"},
		"rejects everything": {400, 400, 400, "refuses every valid certificate"},
		"redirect":           {400, 302, 400, "the service redirects"},
		"closes":             {0, 200, 0, "tested"},
		"closes if revoked":  {0, 200, 400, "tested"},
		"always closes":      {0, 0, 0, "refuses every valid certificate"},
		"server error":       {500, 200, 500, "status 500"},
	} {
		t.Run(name, func(t *testing.T) {
			address := serveTLS(t, &tls.Config{ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true}, func(w http.ResponseWriter, r *http.Request) {
				status := c.untrusted
				switch presented := r.TLS.PeerCertificates[0].Raw; {
				case bytes.Equal(presented, sample.Certificate):
					status = c.sample
				case bytes.Equal(presented, control.Certificate):
					status = c.control
				}
				if status == 0 {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(status)
			})
			check(t, newProber(t, Config{URL: "https://" + address, KeyDir: dir}).Run(t.Context(), certificates(sample, control)), c.want)
		})
	}
	p := newProber(t, Config{URL: "https://" + serveTLS(t, ca.verifying(sample, 0), func(http.ResponseWriter, *http.Request) {}), KeyDir: dir})
	check(t, p.Run(t.Context(), certificates(sample, control)), "tested")
	check(t, p.Run(t.Context(), certificates(ca.issue(newKey()), control)), "lacks the key")
}

// withKeys issues a certificate for each name, and writes them with their keys to N.pem and N.key in dir.
func (ca *testCA) withKeys(t *testing.T, dir string, names ...string) (issued []wire.Sample) {
	for n, name := range names {
		key := newKey()
		issued = append(issued, ca.issue(key, func(c *x509.Certificate) { c.Subject.CommonName = name }))
		for suffix, block := range map[string]*pem.Block{"key": {Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}, "pem": {Type: "CERTIFICATE", Bytes: issued[n].Certificate}} {
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(n, ".", suffix)), pem.EncodeToMemory(block), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return issued
}

func TestLoginWithOtherNames(t *testing.T) {
	ca, dir := newCA(), t.TempDir()
	issued := ca.withKeys(t, dir, "revoked", "admitted", "refused")
	handler := func(w http.ResponseWriter, r *http.Request) {
		if r.TLS.PeerCertificates[0].Subject.CommonName != "admitted" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}
	nginx := newProber(t, Config{URL: "https://" + serveTLS(t, &tls.Config{ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true}, handler), KeyDir: dir})
	check(t, nginx.Run(t.Context(), certificates(issued[0], issued[1])), "tested")
	check(t, nginx.Run(t.Context(), certificates(issued[0], issued[1:]...)), "controls")
	alerts := newProber(t, Config{URL: "https://" + serveTLS(t, ca.verifying(issued[0], 0), handler), KeyDir: dir})
	check(t, alerts.Run(t.Context(), certificates(issued[0], issued[1])), "controls")
}

func TestClientCommand(t *testing.T) {
	ca, dir := newCA(), t.TempDir()
	issued := ca.withKeys(t, dir, "db", "db", "web")
	prefix := "cd " + dir + `; is() { cmp -s $1.pem "$CHANCERY_TEST/cert.pem" && cmp -s $1.key "$CHANCERY_TEST/key.pem"; }; `
	for name, c := range map[string]struct {
		command string
		control int
		want    string
	}{
		"current":       {`is 1 && ls -l "$CHANCERY_TEST/key.pem" | grep -q '^-rw-------'`, 1, "tested"},
		"stale":         {"is 0 || is 1", 1, "accepted"},
		"was starting":  {"{ is 1 && : >up; } || { is 0 && test -e up; }", 1, "accepted"},
		"other names":   {"is 2", 2, "controls"},
		"always fails":  {"false", 1, "refuses every valid certificate"},
		"never fails":   {"true", 1, "succeeds with a self-signed"},
		"lacks program": {"is 1 || exit 127", 1, "could not run"},
	} {
		t.Run(name, func(t *testing.T) {
			samples := certificates(issued[0], issued[c.control])
			r := newProber(t, Config{Command: prefix + c.command, KeyDir: dir}).Run(t.Context(), samples)
			check(t, r, c.want)
			if len(r.Details.Refused) > 0 {
				t.Error("a failure without a control would end an acceptance")
			}
		})
	}
}

// PostgreSQL closes a connection that starts with a TLS handshake.
func TestServiceWithoutTLS(t *testing.T) {
	ca, l := newCA(), must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = conn.Read(make([]byte, 4096))
			_ = conn.Close()
		}
	}()
	check(t, newProber(t, Config{URL: "tls://" + l.Addr().String()}).Run(t.Context(), certificates(ca.issue(newKey()), ca.issue(newKey()))), "does not respond to a TLS handshake")
}
