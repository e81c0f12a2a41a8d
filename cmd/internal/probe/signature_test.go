package probe

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func kidOf(key crypto.PublicKey) string {
	return must(publish.Thumbprint(must(x509.MarshalPKIXPublicKey(key))))
}

func newProber(t *testing.T, c Config) *Prober {
	t.Helper()
	c.Log = slog.New(slog.DiscardHandler)
	p, err := New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	p.timeout = time.Minute
	p.sleep = func(context.Context, time.Duration) {}
	return p
}

// Run returns the result of one round.
func (p *Prober) Run(ctx context.Context, s *wire.Samples) *wire.ProbeReport {
	return new(p.Probe(ctx, s, Hooks{}).Result)
}

// check compares a report with "tested", "accepted", "controls", "nothing", or a part of an inconclusive one's cause.
func check(t *testing.T, r *wire.ProbeReport, want string) {
	t.Helper()
	got := "controls"
	switch {
	case len(r.Accepted) > 0:
		got = "accepted"
	case r.Inconclusive != "":
		got = "inconclusive: " + r.Inconclusive
	case len(r.Rejected) > 0:
		got = "tested"
	case len(r.Controls) == 0:
		got = "nothing"
	}
	if got != want && (!strings.HasPrefix(got, "inconclusive") || len(want) < 10 || !strings.Contains(got, want)) {
		t.Errorf("got %s, want %s", got, want)
	}
	if r.Inconclusive != "" && len(r.Controls) > 0 || len(r.Controls) == 0 && len(r.Rejected) > 0 || len(r.Inconclusive) > 256 {
		t.Errorf("malformed report %+v", r)
	}
}

func signedSample(purpose lifecycle.Purpose, key *ecdsa.PrivateKey, verifierKID string) wire.Sample {
	digest := sha256.Sum256(lifecycle.SampleMessage(purpose, lifecycle.ES256, verifierKID))
	return wire.Sample{SampleID: wire.SampleID{KID: kidOf(key.Public())}, Alg: lifecycle.ES256, VerifierKID: verifierKID,
		PublicKey: must(x509.MarshalPKIXPublicKey(key.Public())), Signature: must(ecdsa.SignASN1(rand.Reader, key, digest[:]))}
}

var (
	oldKey, newerKey = newKey(), newKey()

	current = map[string]*ecdsa.PrivateKey{"new": newerKey}
	stale   = map[string]*ecdsa.PrivateKey{"new": newerKey, "old": oldKey}
)

func signedSamples(purpose lifecycle.Purpose) *wire.Samples {
	return &wire.Samples{Purpose: purpose, Samples: []wire.Sample{signedSample(purpose, oldKey, "old")}, Controls: []wire.Sample{signedSample(purpose, newerKey, "new")}}
}

// authenticate returns the error of a typical JWT library.
func authenticate(r *http.Request, keys map[string]*ecdsa.PrivateKey) string {
	jws := must(jose.ParseSignedCompact(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), []jose.SignatureAlgorithm{jose.ES256}))
	key := keys[jws.Signatures[0].Header.KeyID]
	if key == nil {
		return "unknown kid"
	}
	if _, err := jws.Verify(key.Public()); err != nil {
		return "bad signature"
	}
	return "expired"
}

func TestJWT(t *testing.T) {
	type handler = func(w http.ResponseWriter, r *http.Request, n int)
	api := func(workers ...map[string]*ecdsa.PrivateKey) handler {
		return func(w http.ResponseWriter, r *http.Request, n int) {
			http.Error(w, authenticate(r, workers[n%len(workers)]), http.StatusUnauthorized)
		}
	}
	after := func(requests int, then handler) handler {
		return func(w http.ResponseWriter, r *http.Request, n int) {
			if n < requests {
				api(current)(w, r, n)
			} else {
				then(w, r, n)
			}
		}
	}
	status := func(code int) handler {
		return func(w http.ResponseWriter, _ *http.Request, _ int) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(code)
		}
	}
	var refreshed atomic.Bool
	for name, c := range map[string]struct {
		handler
		want string
	}{
		"current":                   {api(current), "tested"},
		"stale":                     {api(stale), "accepted"},
		"last worker is stale":      {api(current, current, current, current, stale), "accepted"},
		"first worker is stale":     {api(stale, current, current, current, current), "different responses"},
		"one worker lacks a key":    {api(current, current, current, current, nil), "the workers have different keys"},
		"stale at the last request": {after(14, api(stale, current)), "accepted"},
		"rejects everything":        {status(401), "as to a forgery"},
		"accepts everything":        {status(200), "a forged signature was accepted"},
		"redirect":                  {status(302), "the service redirects"},
		"rate limit":                {after(10, status(429)), "status 429"},
		"fails for controls":        {after(22, status(503)), "status 503"},
		"ban":                       {after(10, status(403)), "different responses"},
		"request IDs": {func(w http.ResponseWriter, r *http.Request, n int) {
			http.Error(w, fmt.Sprint(n), http.StatusUnauthorized)
		}, "different responses"},
		"reason in a header": {func(w http.ResponseWriter, r *http.Request, _ int) {
			w.Header().Set("WWW-Authenticate", authenticate(r, current))
			w.WriteHeader(http.StatusUnauthorized)
		}, "tested"},
		"endless body": {func(w http.ResponseWriter, _ *http.Request, _ int) {
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = io.Copy(w, rand.Reader)
		}, "longer than 64 KiB"},
		"ignores exp": {func(w http.ResponseWriter, r *http.Request, n int) {
			if authenticate(r, stale) != "expired" {
				api(stale)(w, r, n)
			}
		}, "accepted"},
		"checks the old key's expiry first": {func(w http.ResponseWriter, r *http.Request, _ int) {
			http.Error(w, strings.Replace(authenticate(r, current), "unknown kid", "expired", 1), http.StatusUnauthorized)
		}, "check the signature before the expiry"},
		"an unknown kid refreshes the cache": {func(w http.ResponseWriter, r *http.Request, n int) {
			cached := map[string]*ecdsa.PrivateKey{"old": oldKey}
			if refreshed.Load() || authenticate(r, cached) == "unknown kid" {
				refreshed.Store(true)
				cached = current
			}
			api(cached)(w, r, n)
		}, "accepted"},
	} {
		t.Run(name, func(t *testing.T) {
			var connections, requests atomic.Int32
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.RequestURI() != "/me?a=b" {
					t.Errorf("a request for %s", r.URL)
				}
				c.handler(w, r, int(requests.Add(1))-1)
			}))
			server.Config.ConnState = func(_ net.Conn, s http.ConnState) {
				if s == http.StateNew {
					connections.Add(1)
				}
			}
			server.Start()
			defer server.Close()
			check(t, newProber(t, Config{URL: server.URL + "/me?a=b"}).Run(t.Context(), signedSamples(lifecycle.ForToken)), c.want)
			if connections.Load() != requests.Load() {
				t.Errorf("%d requests on %d connections", requests.Load(), connections.Load())
			}
		})
	}
}

func TestHTTPSServerCertificate(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, authenticate(r, current), http.StatusUnauthorized)
	}))
	defer server.Close()
	p, samples := newProber(t, Config{URL: server.URL}), signedSamples(lifecycle.ForToken)
	samples.Samples = nil
	check(t, p.Run(t.Context(), samples), "controls")
	p.isLocal = func(net.Addr) bool { return false }
	check(t, p.Run(t.Context(), samples), "SSL_CERT_FILE")
}

func TestTimeout(t *testing.T) {
	silent := must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	address, ca, sshCA := silent.Addr().String(), newCA(), newSSHCA()
	for _, c := range []struct {
		Config
		samples *wire.Samples
		want    string
	}{
		{Config{URL: "http://" + address}, signedSamples(lifecycle.ForToken), "i/o timeout"},
		{Config{URL: "tls://" + address}, certificates(ca.issue(newKey()), ca.issue(newKey())), "i/o timeout"},
		{Config{URL: "ssh://" + address}, certificates(sshCA.issue("root"), sshCA.issue("root")), "i/o timeout"},
		{Config{Command: "exec sleep 600"}, signedSamples(lifecycle.ForArtifact), "did not finish"},
	} {
		p := newProber(t, c.Config)
		p.timeout = 20 * time.Millisecond
		if r := p.Run(t.Context(), c.samples); !strings.Contains(r.Inconclusive, c.want) {
			t.Errorf("%+v: %+v", c.Config, r)
		}
	}
}

func TestCommand(t *testing.T) {
	samples, dir := signedSamples(lifecycle.ForArtifact), t.TempDir()
	for name, data := range map[string][]byte{"old": samples.Samples[0].Signature, "new": samples.Controls[0].Signature, "message": []byte(lifecycle.ArtifactSample)} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	const is = `cmp -s "$CHANCERY_TEST/signature" `
	for command, want := range map[string]string{
		is + `new && cmp "$CHANCERY_TEST/message" message`: "tested",
		is + "old":                          "accepted",
		is + "old && exit 7; " + is + "new": "was refused, but not as untrusted",
		is + "new || kill -9 $$":            "could not run",
		is + "new || no-such-program":       "could not run",
		`test -e "$CHANCERY_TEST/key.pem"`:  "rejects every trusted key",
		"true":                              "a forged signature was accepted",
		"false":                             "rejects every trusted key",
	} {
		t.Run(command, func(t *testing.T) { check(t, newProber(t, Config{Command: command}).Run(t.Context(), samples), want) })
	}
}

func TestLyingNode(t *testing.T) {
	ca, other, sshCA := newCA(), newCA(), newSSHCA()
	token := func() *wire.Samples { return signedSamples(lifecycle.ForToken) }
	tls := func() *wire.Samples { return certificates(ca.issue(newKey()), ca.issue(newKey())) }
	ssh := func() *wire.Samples { return certificates(sshCA.issue("root"), sshCA.issue("root")) }
	for name, c := range map[string]struct {
		samples func() *wire.Samples
		edit    func(*wire.Sample)
	}{
		"forged signature": {token, func(s *wire.Sample) { s.Signature[20] ^= 1 }},
		"no signature":     {token, func(s *wire.Sample) { s.Signature = nil }},
		"another key":      {token, func(s *wire.Sample) { s.KID = kidOf(newerKey.Public()) }},
		"injected header":  {token, func(s *wire.Sample) { *s = signedSample(lifecycle.ForToken, oldKey, `old","jku":"x`) }},
		"another message":  {token, func(s *wire.Sample) { *s = signedSample(lifecycle.ForArtifact, oldKey, "old") }},
		"forged X.509":     {tls, func(s *wire.Sample) { s.Certificate[len(s.Certificate)-1] ^= 1 }},
		"no chain":         {tls, func(s *wire.Sample) { s.Chain = nil }},
		"broken chain":     {tls, func(s *wire.Sample) { s.Chain = append(s.Chain, other.cert.Raw) }},
		"another CA":       {tls, func(s *wire.Sample) { s.KID = kidOf(other.key.Public()) }},
		"another serial":   {tls, func(s *wire.Sample) { s.Serial = newSerial().String() }},
		"server only": {tls, func(s *wire.Sample) {
			*s = ca.issue(newKey(), func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
		}},
		"SSH for X.509":      {tls, func(s *wire.Sample) { *s = sshCA.issue("root") }},
		"forged SSH":         {ssh, func(s *wire.Sample) { s.Certificate[len(s.Certificate)-1] ^= 1 }},
		"another SSH serial": {ssh, func(s *wire.Sample) { s.Serial = newSerial().String() }},
	} {
		t.Run(name, func(t *testing.T) {
			samples := c.samples()
			c.edit(&samples.Samples[0])
			check(t, newProber(t, Config{Command: "false"}).Run(t.Context(), samples), "the node sent an invalid sample")
		})
	}
	samples := token()
	samples.Samples = slices.Repeat(samples.Samples, 257)
	check(t, newProber(t, Config{Command: "false"}).Run(t.Context(), samples), "at most 256")
	check(t, newProber(t, Config{Command: "false"}).Run(t.Context(), tls()), "use --probe tls://")
}

func TestInvalidConfig(t *testing.T) {
	for _, c := range []Config{
		{}, {Command: " "}, {URL: "http://127.0.0.1", Command: "true"}, {URL: "127.0.0.1:443"}, {URL: "ftp://127.0.0.1"}, {URL: "https:///path"},
		{URL: "tls://127.0.0.1"}, {URL: "tls://127.0.0.1:70000"}, {URL: "tls://127.0.0.1:1/path"},
		{URL: "https://ada:secret@127.0.0.1"}, {URL: "ssh://ada:secret@127.0.0.1"}, {URL: "https://ada:secret@127.0.0.1/%"},
		{Command: "true", KeyDir: "."}, {URL: "tls://127.0.0.1:1", KeyDir: "."}, {URL: "https://127.0.0.1", KeyDir: t.TempDir()}, {URL: "https://127.0.0.1", KeyDir: "missing"},
	} {
		if _, err := New(t.Context(), c); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
