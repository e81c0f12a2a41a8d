//go:build extended

package integration

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	loadEvery      = 4                // rounds of the nemesis
	loadLimit      = 20 * time.Minute // only guards against a hang, if some clients are never served
	loadCRLEntries = 100_000
	loadKey        = "polled"
	loadIssuer     = "large"
	largeBundle    = "/crl/" + loadIssuer + ".pem"
)

// loadKinds are the kinds of anonymous clients. Each client has one connection at a time.
var loadKinds = [...]struct {
	name    string
	perNode int
	request func(*loadClient, context.Context) error
}{
	{"CRL bundle", 100, func(c *loadClient, ctx context.Context) error { return c.get(ctx, largeBundle) }},
	{"JWKS", 20, func(c *loadClient, ctx context.Context) error {
		return c.get(ctx, wire.Path(wire.PathKeyJWKS, loadKey))
	}},
	{"OCSP", 20, (*loadClient).postOCSP},
	{"status with nonce", 20, func(c *loadClient, ctx context.Context) error {
		return c.get(ctx, wire.Path(wire.PathKeyStatus, loadKey)+"?"+wire.QueryNonce+"="+rand.Text())
	}},
	{"TLS handshake", 20, (*loadClient).handshake},
	{"slow reader", 20, (*loadClient).readSlowly},
	{"long poll, unchanged", 50, func(c *loadClient, ctx context.Context) error {
		return c.longPoll(ctx, wire.Path(wire.PathTrustSet, loadKey)) // fails unless the node has a leader
	}},
	{"long poll, changing", 50, func(c *loadClient, ctx context.Context) error { return c.longPoll(ctx, "/crl/corp.pem") }},
	{"EST CA certificates", 5, func(c *loadClient, ctx context.Context) error {
		return c.callEST(ctx, http.MethodGet, "cacerts", http.StatusOK)
	}},
	{"EST CSR attributes", 5, func(c *loadClient, ctx context.Context) error {
		return c.callEST(ctx, http.MethodGet, "csrattrs", http.StatusNoContent)
	}},
	{"EST enrollment, refused", 5, func(c *loadClient, ctx context.Context) error {
		return c.callEST(ctx, http.MethodPost, "simpleenroll", http.StatusUnauthorized, http.StatusTooManyRequests)
	}},
	{"EST renewal, refused", 5, (*loadClient).renewUnknown},
	{"Vault CRL", 10, func(c *loadClient, ctx context.Context) error {
		return c.callVault(ctx, http.MethodGet, "pki/crl", "", http.StatusOK)
	}},
	{"Vault login, refused", 10, func(c *loadClient, ctx context.Context) error {
		return c.callVault(ctx, http.MethodPost, "auth/approle/login", `{"secret_id":"wrong"}`, http.StatusForbidden, http.StatusTooManyRequests)
	}},
	{"Vault issue, refused", 10, func(c *loadClient, ctx context.Context) error {
		return c.callVault(ctx, http.MethodPost, "pki/issue/server", `{"common_name":"a.test"}`, http.StatusForbidden, http.StatusTooManyRequests)
	}},
}

// anonymousLoad is a fault: many clients without a credential send requests to every node.
type anonymousLoad struct {
	ocspRequest []byte
}

// prepareAnonymousLoad creates the key, the certificate and the CRL that the clients request.
func (p *pkiLab) prepareAnonymousLoad() *anonymousLoad {
	p.createKey(loadKey, "")
	var issued *wire.IssuedCertificate
	eventually(p.t, time.Minute, "a certificate for OCSP requests", func() string {
		var err error
		if issued, err = p.issue(p.nodes[0], client.NewRequestID(), p.request()); err != nil {
			return err.Error()
		}
		return ""
	})
	request, err := ocsp.CreateRequest(certOf(p.t, issued.PEM), certOf(p.t, issued.ChainPEM), nil)
	if err != nil {
		p.t.Fatal(err)
	}
	p.importLargeCA()
	p.mountLargeCA()
	return &anonymousLoad{ocspRequest: request}
}

// importLargeCA creates loadIssuer, and waits until every node serves all its revocations.
func (c *lab) importLargeCA() {
	caFile, crlFile := c.path("large.pem"), c.path("large.crl")
	if err := writeLargeCA(caFile, crlFile); err != nil {
		c.t.Fatal(err)
	}
	cmd := exec.Command(binary(c.t), "issuer", "create", loadIssuer, "--file", caFile, "--crl", crlFile, "--no-escrow",
		"--timeout", "5m", "--owner", "lab@example.com", "--reason", "integration test")
	if got := finish(c.t, cmd, c.adminEnvFor(c.nodes...), func() error { return c.outside.Run(cmd) }); got.code != 0 {
		c.t.Fatalf("import a CA with a large CRL: exit %d: %s", got.code, got.stderr)
	}
	for _, n := range c.nodes {
		k := &loadClient{target: loadTarget{Public: n.public}, transport: &http.Transport{DialContext: n.host.Dial}}
		eventually(c.t, 3*time.Minute, n.name+" serves the large CRL", func() string {
			const entryBytes = 35 // at least: the serial number and the date
			var bundle bytes.Buffer
			if err := k.send(ctx(c.t), http.MethodGet, largeBundle, nil, nil, &bundle); err != nil || bundle.Len() < loadCRLEntries*entryBytes {
				return fmt.Sprintf("%d bytes, %v", bundle.Len(), err)
			}
			return ""
		})
		k.transport.CloseIdleConnections()
	}
}

// mountLargeCA serves loadIssuer to Vault's clients as pki.
func (c *lab) mountLargeCA() {
	cluster, err := c.admin.Cluster(ctx(c.t), client.Consistency(wire.Linearizable))
	if err == nil {
		cluster.Settings.VaultMounts = []string{"pki=" + loadIssuer}
		_, err = c.admin.SetCluster(ctx(c.t), wire.SetCluster{Settings: cluster.Settings}, client.IfMatch(cluster.Revision))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// writeLargeCA writes a root with its key, and a CRL with loadCRLEntries random serial numbers.
func writeLargeCA(caFile, crlFile string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	now := time.Now()
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: loadIssuer}, SubjectKeyId: []byte(loadIssuer), NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(3, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		return err
	}
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: now.AddDate(0, 0, 7)}
	for range loadCRLEntries {
		serial := new(big.Int).SetBytes([]byte(rand.Text()[:20]))
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now})
	}
	crl, err := x509.CreateRevocationList(rand.Reader, list, ca, key)
	if err != nil {
		return err
	}
	if err := os.WriteFile(crlFile, crl, 0o600); err != nil {
		return err
	}
	return os.WriteFile(caFile, slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caDER}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})), 0o600)
}

// loadCount counts the requests of one kind of client.
type loadCount struct {
	Served, Failed int
	LastError      string
}

// loadCounts has one count for each of loadKinds.
type loadCounts struct {
	mu    sync.Mutex
	kinds [len(loadKinds)]loadCount
}

func (c *loadCounts) add(kind int, n loadCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := &c.kinds[kind]
	*k = loadCount{k.Served + n.Served, k.Failed + n.Failed, cmp.Or(n.LastError, k.LastError)}
}

func (c *loadCounts) get(kind int) loadCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kinds[kind]
}

func (c *loadCounts) reset() (was [len(loadKinds)]loadCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was, c.kinds = c.kinds, was
	return was
}

// loadTarget is the node of one child process.
type loadTarget struct {
	Public, API, Vault, EST string
	OCSPRequest             []byte
}

const envLoadTarget = "CHANCERY_TEST_LOAD_TARGET"

// The clients run in child processes. The test process routes the nodes' packets, so load in it would
// cut their links. A child reports its new counts until its parent stops reading.
func init() {
	var target loadTarget
	if json.Unmarshal([]byte(os.Getenv(envLoadTarget)), &target) != nil {
		return
	}
	var counts loadCounts
	var id uint16
	for i, kind := range loadKinds {
		for range kind.perNode {
			id++
			go newLoadClient(target, id).run(i, &counts)
		}
	}
	for out := json.NewEncoder(os.Stdout); out.Encode(counts.reset()) == nil; {
		time.Sleep(200 * time.Millisecond)
	}
	os.Exit(0)
}

// loadNode runs the clients of one node until ctx ends. They run in the node's network namespace,
// because the laboratory's links would saturate before the node does.
func (l *anonymousLoad) loadNode(ctx context.Context, n *node, counts *loadCounts) error {
	target, err := json.Marshal(loadTarget{n.public, n.api, n.vault, n.est, l.ocspRequest})
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env, cmd.Stderr = []string{envLoadTarget + "=" + string(target)}, os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := n.host.Start(cmd); err != nil {
		return err
	}
	var report []loadCount
	for reports := json.NewDecoder(out); reports.Decode(&report) == nil; {
		for kind, count := range report {
			counts.add(kind, count)
		}
	}
	return cmd.Wait()
}

// start starts the clients. It returns when each kind has had as many successes as it has clients
// in total, because the faults that follow may fail every request. If loadLimit comes first,
// stop reports a violation.
func (l *anonymousLoad) start(s *scenarioRun) (stop func()) {
	ctx, cancel := context.WithTimeout(s.t.Context(), loadLimit)
	began, counts := time.Now(), new(loadCounts)
	var children sync.WaitGroup
	for _, n := range s.c.nodes {
		children.Go(func() {
			if err := l.loadNode(ctx, n, counts); ctx.Err() == nil {
				s.t.Errorf("the anonymous clients of %s have exited: %v", n.name, err)
			}
		})
	}
	enough := func(kind int) bool { return counts.get(kind).Served >= loadKinds[kind].perNode*len(s.c.nodes) }
	for i := range loadKinds {
		for !enough(i) && ctx.Err() == nil {
			pause(ctx, 100*time.Millisecond)
		}
	}
	return func() {
		cancel()
		children.Wait()
		var summary []string
		for i, kind := range loadKinds {
			line := fmt.Sprintf("%s: %+v", kind.name, counts.get(i))
			if !enough(i) {
				s.violation("too little anonymous load within %s: %s", loadLimit, line)
			}
			summary = append(summary, line)
		}
		s.t.Logf("anonymous load for %s:\n%s", time.Since(began).Round(time.Second), strings.Join(summary, "\n"))
	}
}

// loadClient is one anonymous client of one node.
type loadClient struct {
	target    loadTarget
	transport *http.Transport
	etag      string // of the last response
}

// newLoadClient gives each id its own loopback address, so that the rate limit per address does not
// absorb the load.
func newLoadClient(target loadTarget, id uint16) *loadClient {
	dialer := net.Dialer{Timeout: 3 * time.Second, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(id>>8), byte(id))}}
	return &loadClient{target: target, transport: &http.Transport{DialContext: dialer.DialContext, MaxConnsPerHost: 1, DisableCompression: true,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} // it sends no secret
}

// run sends requests until the process exits. It ignores Retry-After, as a careless client does.
func (c *loadClient) run(kind int, counts *loadCounts) {
	for {
		if err := loadKinds[kind].request(c, context.Background()); err == nil {
			counts.add(kind, loadCount{Served: 1})
		} else {
			counts.add(kind, loadCount{Failed: 1, LastError: err.Error()})
			time.Sleep(500 * time.Millisecond)
		}
	}
}

// send copies the response's body to out. Any status but 200 and 304 is an error.
func (c *loadClient) send(ctx context.Context, method, path string, header map[string]string, body io.Reader, out io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.target.Public+path, body)
	if err != nil {
		return err
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotModified {
		return wire.ReadError(resp.StatusCode, resp.Body)
	}
	c.etag = resp.Header.Get("ETag")
	_, err = io.Copy(out, resp.Body)
	return err
}

func (c *loadClient) get(ctx context.Context, path string) error {
	return c.send(ctx, http.MethodGet, path, nil, nil, io.Discard)
}

func (c *loadClient) postOCSP(ctx context.Context) error {
	var response bytes.Buffer
	header := map[string]string{"Content-Type": "application/ocsp-request"}
	if err := c.send(ctx, http.MethodPost, wire.PathOCSP, header, bytes.NewReader(c.target.OCSPRequest), &response); err != nil {
		return err
	}
	if response.Len() <= len(ocsp.TryLaterErrorResponse) { // OCSP sends its errors with status 200
		return fmt.Errorf("OCSP error response %x", response.Bytes())
	}
	return nil
}

// callVault sends a request with an invalid token to the Vault listener, and expects one of the statuses.
func (c *loadClient) callVault(ctx context.Context, method, path, body string, want ...int) error {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+c.target.Vault+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("X-Vault-Token", "wrong")
	return c.expectStatus(req, want)
}

// callEST is callVault for the EST listener.
func (c *loadClient) callEST(ctx context.Context, method, operation string, want ...int) error {
	var body io.Reader
	if method == http.MethodPost {
		csr, err := loadCSR()
		if err != nil {
			return err
		}
		body = bytes.NewReader(csr)
	}
	req, err := http.NewRequestWithContext(ctx, method, "https://"+c.target.EST+"/.well-known/est/"+loadLabel+"/"+operation, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/pkcs10")
	req.SetBasicAuth("", "wrong")
	return c.expectStatus(req, want)
}

// loadCSR is well-formed, because a node refuses any other body before it checks the credential.
var loadCSR = sync.OnceValues(func() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key)
})

// renewUnknown presents a self-signed certificate to the EST listener. Its serial number has the
// cluster's format, so that the node looks it up.
func (c *loadClient) renewUnknown(ctx context.Context) error {
	if config := c.transport.TLSClientConfig; config.Certificates == nil {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return err
		}
		template := pkitest.Template("unknown", time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			return err
		}
		config.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	}
	return c.callEST(ctx, http.MethodPost, "simplereenroll", http.StatusForbidden, http.StatusTooManyRequests)
}

func (c *loadClient) expectStatus(req *http.Request, want []int) error {
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if !slices.Contains(want, resp.StatusCode) {
		return fmt.Errorf("%s %s: %s", req.Method, req.URL.Path, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// handshake completes a full TLS handshake with the API listener, and disconnects.
func (c *loadClient) handshake(ctx context.Context) error {
	conn, err := c.transport.DialContext(ctx, "tcp", c.target.API)
	if err != nil {
		return err
	}
	defer conn.Close()
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(ctx) // it sends no data
}

// readSlowly reads the start of the large bundle for five seconds, and disconnects.
func (c *loadClient) readSlowly(ctx context.Context) error {
	r, w := io.Pipe()
	var download sync.WaitGroup
	defer download.Wait()
	defer r.Close()
	download.Go(func() { w.CloseWithError(c.send(ctx, http.MethodGet, largeBundle, nil, nil, w)) })
	for range 5 {
		if _, err := io.CopyN(io.Discard, r, 1024); err != nil {
			return err
		}
		pause(ctx, time.Second)
	}
	return ctx.Err()
}

// longPoll waits for a change of the resource, which it first downloads if it has no ETag.
func (c *loadClient) longPoll(ctx context.Context, path string) error {
	if c.etag == "" {
		if err := c.send(ctx, http.MethodGet, path, map[string]string{"Prefer": "wait=5"}, nil, io.Discard); err != nil {
			return err
		}
		if c.etag == "" {
			return fmt.Errorf("%s has no ETag", path)
		}
	}
	pause(ctx, 100*time.Millisecond) // a stale node responds at once
	return c.send(ctx, http.MethodGet, path, map[string]string{"If-None-Match": c.etag, "Prefer": "wait=5"}, nil, io.Discard)
}
