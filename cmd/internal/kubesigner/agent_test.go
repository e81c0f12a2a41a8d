package kubesigner

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func b64(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

func newECKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func jwksOf(t testing.TB, keys ...jose.JSONWebKey) string {
	t.Helper()
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: append([]jose.JSONWebKey{}, keys...)})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t testing.TB, name, content string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil {
		t.Errorf("no error, want %q", text)
	} else if !strings.Contains(describe(err), text) {
		t.Errorf("got the error %q, want %q", describe(err), text)
	}
}

// testLog collects a logger's output.
type testLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *testLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *testLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *testLog) wantCount(t testing.TB, text string, want int) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if got := strings.Count(l.text.String(), text); got != want {
		t.Errorf("the log contains %q %d times, want %d:\n%s", text, got, want, &l.text)
	}
}

// fakeCluster has the token key "sa". A test changes it only between requests.
type fakeCluster struct {
	private  *ecdsa.PrivateKey
	header   string
	key      wire.Key
	identity wire.WhoAmI
	hangs    bool  // no request gets a response
	err      error // of every request
	signErr  error
	claims   string // if set, replaces the caller's
	signed   int    // counts the tokens
}

func (c *fakeCluster) failure(ctx context.Context) error {
	if c.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return c.err
}

func (c *fakeCluster) Key(ctx context.Context, _ string, _ ...client.Option) (*wire.Key, error) {
	return &c.key, c.failure(ctx)
}

func (c *fakeCluster) WhoAmI(ctx context.Context, _ ...client.Option) (*wire.WhoAmI, error) {
	return &c.identity, c.failure(ctx)
}

func (c *fakeCluster) SignJWT(ctx context.Context, _ string, req wire.JWTRequest, _ ...client.Option) (*wire.JWT, error) {
	if err := c.failure(ctx); err != nil {
		return nil, err
	}
	if c.signErr != nil {
		return nil, c.signErr
	}
	if c.claims != "" {
		req.Payload = c.claims
	}
	c.signed++
	input := b64(c.header) + "." + req.Payload
	digest := sha256.Sum256([]byte(input))
	r, s, err := ecdsa.Sign(rand.Reader, c.private, digest[:])
	if err != nil {
		return nil, err
	}
	signature := append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
	return &wire.JWT{Token: input + "." + b64(string(signature)), Version: 1, Node: "n1"}, nil
}

// fixture is a cluster, the agent's directory, and a JWKS with the cluster's key pair "v1".
type fixture struct {
	t       *testing.T
	cluster *fakeCluster
	key     string
	dir     string
	jwks    string
	log     testLog
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "agent") // the path of t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	cluster := &fakeCluster{
		private:  newECKey(t),
		header:   `{"alg":"ES256","kid":"v1","typ":"JWT"}`,
		identity: wire.WhoAmI{Principal: "apiserver"},
		key: wire.Key{
			Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, ActiveVersion: 1, Versions: []wire.Version{{Version: 1}},
			Policy: &lifecycle.Policy{MaxTTL: 24 * lifecycle.Hour, Types: []string{"JWT"}},
		},
	}
	f := &fixture{t: t, cluster: cluster, key: "sa", dir: dir, jwks: filepath.Join(dir, "jwks.json")}
	writeFile(t, f.jwks, jwksOf(t, jose.JSONWebKey{KeyID: "v1", Key: cluster.private.Public()}))
	return f
}

func (f *fixture) newAgent() *Agent {
	f.t.Helper()
	a, err := New(Config{Cluster: f.cluster, Key: f.key, Trust: []string{f.jwks}, Log: f.log.logger(),
		RenewalHint: func(principal string) string { return "renew for " + principal }})
	if err != nil {
		f.t.Fatal(err)
	}
	return a
}

// start runs a new agent's checks. It opens no socket, so it works with a fake clock.
func (f *fixture) start() (*Agent, error) {
	f.t.Helper()
	a := f.newAgent()
	a.stateFile = filepath.Join(f.dir, stateName)
	return a, a.checkAtStart(f.t.Context())
}

func (f *fixture) mustStart() *Agent {
	f.t.Helper()
	a, err := f.start()
	if err != nil {
		f.t.Fatal(err)
	}
	return a
}

// serve runs an agent until the test ends, and returns a client of its socket.
func (f *fixture) serve() *grpcClient {
	f.t.Helper()
	a := f.newAgent()
	variables, err := a.Listen(f.t.Context(), f.dir)
	if err != nil {
		f.t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- a.Serve(f.t.Context()) }()
	transport := &http.Transport{
		Protocols: new(http.Protocols),
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", variables[0].Value)
		},
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	f.t.Cleanup(func() {
		if err := <-done; err != nil {
			f.t.Error(err)
		}
		transport.CloseIdleConnections()
	})
	return &grpcClient{f.t, &http.Client{Transport: transport}}
}

type grpcClient struct {
	t    *testing.T
	http *http.Client
}

type grpcResult struct {
	status  statusCode
	message string
	body    []byte
}

func (c *grpcClient) call(path, contentType string, body []byte) grpcResult {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, "http://localhost"+path, bytes.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header.Set("Content-Type", contentType)
	response, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	var result grpcResult
	if result.body, err = io.ReadAll(response.Body); err != nil {
		c.t.Fatal(err)
	}
	trailer := response.Trailer
	if len(result.body) == 0 {
		trailer = response.Header
	}
	status, err := strconv.Atoi(trailer.Get("Grpc-Status"))
	if err != nil {
		c.t.Fatal(err)
	}
	result.status = statusCode(status)
	if result.message, err = url.PathUnescape(trailer.Get("Grpc-Message")); err != nil {
		c.t.Fatal(err)
	}
	return result
}

func signRequest(claims string) []byte { return frame(appendBytes(nil, 1, []byte(claims))) }

func TestServe(t *testing.T) {
	f := newFixture(t)
	c := f.serve()

	if got := c.call(metadataPath, grpcContentType, frame(nil)); got.status != statusOK || string(got.body) != "\x00\x00\x00\x00\x04\x08\x80\xa3\x05" {
		t.Errorf("Metadata = %+v, want 86400 in field 1", got)
	}

	keys := c.call(fetchKeysPath, grpcContentType, frame(nil))
	if keys.status != statusOK || !bytes.Contains(keys.body, []byte("\x0a\x02v1\x12")) || !bytes.HasSuffix(keys.body, []byte("\x18\x01")) {
		t.Errorf("FetchKeys = %+v, want the kid v1 and a refresh hint of 1", keys)
	}
	if again := c.call(fetchKeysPath, grpcContentType, frame(nil)); !bytes.Equal(again.body, keys.body) {
		t.Errorf("FetchKeys changed from %x to %x", keys.body, again.body)
	}

	signed := c.call(signPath, grpcContentType, signRequest(b64(`{"aud":"a\u0026b"}`)))
	if signed.status != statusOK || !bytes.HasPrefix(signed.body[framePrefixSize:], appendBytes(nil, 1, []byte(b64(f.cluster.header)))) {
		t.Errorf("Sign = %+v, want the header in field 1", signed)
	}
}

func TestSocketAfterCrash(t *testing.T) {
	f := newFixture(t)
	socket := filepath.Join(f.dir, socketName)
	old, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	old.SetUnlinkOnClose(false)
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	c := f.serve()

	_, err = f.newAgent().Listen(t.Context(), f.dir)
	wantError(t, err, "another process listens on")
	if got := c.call(fetchKeysPath, grpcContentType, frame(nil)); got.status != statusOK {
		t.Errorf("after a second agent has failed, FetchKeys = %+v", got)
	}
}

func TestUnusableSocket(t *testing.T) {
	f := newFixture(t)
	long := filepath.Join(f.dir, strings.Repeat("d", 100))
	if err := os.Mkdir(long, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := f.newAgent().Listen(t.Context(), long)
	wantError(t, err, "choose a shorter --dir")

	writeFile(t, filepath.Join(f.dir, socketName), "a user's file")
	_, err = f.newAgent().Listen(t.Context(), f.dir)
	wantError(t, err, "is not a socket")
}

func TestDirectoryOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can enter another user's private directory")
	}
	f := newFixture(t)
	if err := os.Chown(f.dir, 12345, -1); err != nil {
		t.Fatal(err)
	}
	_, err := f.newAgent().Listen(t.Context(), f.dir)
	wantError(t, err, "belongs to user 12345")
}

func TestSharedDirectory(t *testing.T) {
	f := newFixture(t)
	if err := os.Chmod(f.dir, 0o750); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	wantError(t, agent.Run(ctx, f.dir, io.Discard, f.newAgent()), "chmod 700")
}
