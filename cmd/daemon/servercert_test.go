package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPinsNodeCAs(t *testing.T) {
	for name, c := range map[string]struct {
		config *tls.Config
		want   bool
	}{
		"every released client": {&tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"http/1.1"}}, true},
		"a relaying node":       {newRelayTransport(&tls.Config{}, nil).TLSClientConfig, true},
		"net/http":              {&tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2", "http/1.1"}}, false},
		"HTTP/1.1 with TLS 1.2": {&tls.Config{NextProtos: []string{"http/1.1"}}, false},
		"no ALPN":               {&tls.Config{MinVersion: tls.VersionTLS13}, false},
	} {
		near, far := net.Pipe()
		c.config.ServerName = "pki.example.com"
		go func() { _ = tls.Client(near, c.config).HandshakeContext(t.Context()) }()
		var got bool
		_ = tls.Server(far, &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			got = pinsNodeCAs(hello)
			return nil, errors.New("the ClientHello is enough")
		}}).HandshakeContext(t.Context())
		far.Close()
		if got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// awaitCertificate returns the certificate that addr presents for name once roots verify it and
// accept does not reject it.
func awaitCertificate(ctx context.Context, t *testing.T, addr, name string, roots *x509.CertPool, accept func(*x509.Certificate) bool) *x509.Certificate {
	t.Helper()
	for {
		conn, err := (&tls.Dialer{Config: &tls.Config{ServerName: name, RootCAs: roots}}).DialContext(ctx, "tcp", addr)
		if err == nil {
			leaf := conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
			conn.Close()
			if accept == nil || accept(leaf) {
				return leaf
			}
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s presents no acceptable certificate for %s: %v", addr, name, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// checkReadyNodeHasCertificate checks that a new node does not pass /readyz while it fails the handshake of
// a client with the given configuration.
func checkReadyNodeHasCertificate(ctx context.Context, t *testing.T, n *node, config *tls.Config, beforeJoin time.Time) {
	t.Helper()
	const documentedWait = 20 * time.Second // after that, a node is ready without the certificate
	for ctx.Err() == nil {
		ready := n.daemon.readyFor("") == nil
		conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", n.config.Advertise.API)
		if err == nil {
			noError(t, conn.Close())
			return
		}
		if ready && time.Since(beforeJoin) < documentedWait {
			t.Fatalf("%s is ready, but the handshake fails: %v", n.config.NodeName, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestOneTrustAnchor(t *testing.T) {
	testenv.NeedServers(t)
	const name = "pki.example.com"
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first, second, admin := configure(t, "n1"), configure(t, "n2"), filepath.Join(t.TempDir(), "admin")
	first.TLS.PlainPublic, second.TLS.PlainPublic = false, false
	first.Listen.Vault = testport.Reserve(t)
	first.Listen.EST, first.EST.Labels = testport.Reserve(t), []string{"tls.server"}
	var browserDER []byte
	first.TLS.BrowserCert, first.TLS.BrowserKey, browserDER = writeCertificate(t, t.TempDir(), "for browsers", "console.example.com")
	check(Init(ctx, first, admin, "test", slog.New(slog.DiscardHandler)))
	n1 := start(t, first)
	// connect returns a client that reaches a node by the shared name.
	connect := func(at Config, caFile string) *client.Client {
		_, port, _ := net.SplitHostPort(at.Advertise.API)
		c, err := client.New(client.Config{Addrs: []string{name + ":" + port}, CAFile: caFile, Timeout: time.Minute,
			CertFile: filepath.Join(admin, "admin.crt"), KeyFile: filepath.Join(admin, "admin.key"),
			Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, strings.Replace(addr, name, "127.0.0.1", 1))
			}})
		check(c, err)
		t.Cleanup(c.Close)
		return c
	}
	c := connect(first, filepath.Join(admin, "ca.pem"))

	cluster, err := c.Cluster(ctx)
	check(cluster, err)
	cluster.Settings.TLSIssuer, cluster.Settings.TLSNames = "tls", []string{name}
	check(c.SetCluster(ctx, wire.SetCluster{Settings: cluster.Settings}, client.IfMatch(cluster.Revision)))
	for _, is := range []wire.CreateIssuer{{Name: "root", Kind: lifecycle.RootIssuer, Node: "n1"}, {Name: "tls", Kind: lifecycle.IssuingIssuer, Parent: "root"}} {
		is.Owner, is.Reason = "me@example.com", "test"
		check(c.CreateIssuer(ctx, is, client.Wait("active", time.Minute)))
	}
	root := new(wire.Issuer)
	for root.RootsPEM == "" { // the root signs its certificate in the background
		time.Sleep(50 * time.Millisecond)
		root, err = c.Issuer(ctx, "root")
		check(root, err)
	}
	roots, rootFile := x509.NewCertPool(), filepath.Join(t.TempDir(), "root.pem")
	roots.AppendCertsFromPEM([]byte(root.RootsPEM))
	check(nil, os.WriteFile(rootFile, []byte(root.RootsPEM), 0o600))

	awaitCertificate(ctx, t, first.Advertise.API, name, roots, nil) // the CA can issue from now on

	// The second node is no signer, so it has no key of the issuer.
	beforeJoin := time.Now()
	enter(ctx, t, c, second)
	n2 := start(t, second)
	checkReadyNodeHasCertificate(ctx, t, n2, &tls.Config{ServerName: name, RootCAs: roots}, beforeJoin)
	var leaf *x509.Certificate
	for _, addr := range []string{first.Advertise.API, first.Advertise.Public, second.Advertise.API, second.Advertise.Public} {
		leaf = awaitCertificate(ctx, t, addr, name, roots, nil)
	}
	if len(leaf.ExtKeyUsage) != 1 || leaf.ExtKeyUsage[0] != x509.ExtKeyUsageServerAuth || len(leaf.DNSNames) != 1 || len(leaf.CRLDistributionPoints) == 0 {
		t.Errorf("got usages %v, names %v and CRLs %v", leaf.ExtKeyUsage, leaf.DNSNames, leaf.CRLDistributionPoints)
	}
	browser, err := x509.ParseCertificate(browserDER)
	check(browser, err)
	browserRoots := x509.NewCertPool()
	browserRoots.AddCert(browser)
	awaitCertificate(ctx, t, first.Advertise.Public, "console.example.com", browserRoots, nil)

	// On the Vault listener, a client that looks like a released SDK gets these certificates too.
	for serverName, pool := range map[string]*x509.CertPool{name: roots, "console.example.com": browserRoots} {
		conn, err := tls.Dial("tcp", first.Listen.Vault, &tls.Config{ServerName: serverName, RootCAs: pool, MinVersion: tls.VersionTLS13, NextProtos: []string{"http/1.1"}})
		check(conn, err)
		conn.Close()
	}

	// The EST listener needs no server name, and resumes no session.
	device := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	for range 2 {
		conn, err := tls.Dial("tcp", first.Listen.EST, device)
		check(conn, err)
		s := conn.ConnectionState()
		conn.Close()
		intermediates := x509.NewCertPool()
		for _, ca := range s.PeerCertificates[1:] {
			intermediates.AddCert(ca)
		}
		check(s.PeerCertificates[0].Verify(x509.VerifyOptions{DNSName: name, Roots: roots, Intermediates: intermediates}))
		if s.DidResume {
			t.Error("the EST listener resumed a session")
		}
	}

	// A new connection of a client with the node CAs works under the same name.
	check(connect(first, filepath.Join(admin, "ca.pem")).Cluster(ctx))

	// With only the root, a client follows the redirect to the leader and verifies status responses.
	rootOnly := connect(second, rootFile)
	check(rootOnly.CreateKey(ctx, wire.CreateKey{Name: "ci", Purpose: "artifact", Alg: "ES256", Owner: "me@example.com", BusinessReason: "test"}, client.Wait("active", time.Minute)))
	awaitStatus(ctx, t, func() (*client.Status, error) { return rootOnly.KeyStatus(ctx, "ci") })

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(key, err)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	check(csr, err)
	_, err = c.IssueCertificate(ctx, "tls", wire.IssueCertificate{Profile: "server", CSR: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))})
	if err == nil || !strings.Contains(err.Error(), "tls_names reserves") {
		t.Errorf("a certificate for the name of the nodes: %v", err)
	}

	// A revoked certificate is replaced, and so is one whose CA no longer signs.
	serial := func(c *x509.Certificate) string { return lifecycle.Serial(c.SerialNumber.Bytes()).String() }
	check(c.RevokeCertificates(ctx, wire.RevokeCertificates{Issuer: "tls", Serials: []string{serial(leaf)}, Reason: lifecycle.Superseded}))
	leaf = awaitCertificate(ctx, t, second.Advertise.API, name, roots, func(next *x509.Certificate) bool { return !next.Equal(leaf) })
	check(c.Replace(ctx, "tls", wire.Replace{Emergency: true, Reason: lifecycle.KeyCompromise}))
	leaf = awaitCertificate(ctx, t, second.Advertise.API, name, roots, func(next *x509.Certificate) bool { return string(next.AuthorityKeyId) != string(leaf.AuthorityKeyId) })

	// The node presents the same certificate after a restart without a quorum.
	n2.stop(t)
	n1.stop(t)
	start(t, second)
	awaitCertificate(ctx, t, second.Advertise.Public, name, roots, leaf.Equal)

	start(t, first)
	check(c.RemoveNode(ctx, "n2", wire.RemoveNode{}))
	got, err := c.Certificate(ctx, serial(leaf))
	check(got, err)
	if got.Revocation == nil {
		t.Errorf("the certificate of the removed node is %s", got.Status)
	}
}

func TestBrowserCertOnlyOnAPI(t *testing.T) {
	testenv.NeedServers(t)
	const name = "pki.example.com"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	config, admin := configure(t, "n1"), filepath.Join(t.TempDir(), "admin")
	config.TLS.PlainPublic, config.TLS.BrowserAPIOnly, config.TLS.Hosts = false, true, []string{name}
	config.Listen.EST, config.EST.Labels = testport.Reserve(t), []string{"tls.server"}
	config.TLS.BrowserCert, config.TLS.BrowserKey, _ = writeCertificate(t, t.TempDir(), "for browsers", name)
	if _, err := Init(ctx, config, admin, "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	start(t, config)
	nodeCAs := filepath.Join(admin, "ca.pem")
	for addr, caFile := range map[string]string{config.Advertise.API: config.TLS.BrowserCert, config.Advertise.Public: nodeCAs, config.Listen.EST: nodeCAs} {
		bundle, err := os.ReadFile(caFile)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(bundle)
		awaitCertificate(ctx, t, addr, name, roots, nil)
	}
}
