package probe

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const testSubject = "chancery-probe"

// A tokenCluster signs test tokens. Its kids in JWTs are the names in keys.
type tokenCluster struct {
	keys     map[string]*ecdsa.PrivateKey
	samples  *wire.Samples
	active   []string
	down     string // a key pair whose node does not sign
	audience string
	ttl      time.Duration
	requests int
}

// newTokenCluster has an active version with key pairs of these names.
func newTokenCluster(names ...string) *tokenCluster {
	c := &tokenCluster{keys: map[string]*ecdsa.PrivateKey{}, audience: "api", ttl: time.Hour,
		samples: &wire.Samples{Purpose: lifecycle.ForToken, TestIdentity: testSubject}}
	c.replace(names...)
	return c
}

func (c *tokenCluster) publish(name string) {
	c.keys[name] = newKey()
	c.samples.Controls = slices.Insert(c.samples.Controls, 0, signedSample(lifecycle.ForToken, c.keys[name], name))
	c.samples.Digest += name
}

// replace revokes all key pairs, and activates new ones.
func (c *tokenCluster) replace(names ...string) {
	c.samples.Samples = slices.Concat(c.samples.Controls, c.samples.Samples)
	c.samples.Controls, c.active = nil, names
	for _, name := range names {
		c.publish(name)
	}
}

func (c *tokenCluster) claims() map[string]any {
	now := time.Now()
	return map[string]any{"sub": testSubject, "aud": c.audience, "jti": idp.TestTokenPrefix + rand.Text(), "iat": now.Unix(), "exp": now.Add(c.ttl).Unix()}
}

func signToken(key *ecdsa.PrivateKey, header map[jose.HeaderKey]any, claims map[string]any) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, &jose.SignerOptions{ExtraHeaders: header}))
	return must(must(signer.Sign(must(json.Marshal(claims)))).CompactSerialize())
}

func (c *tokenCluster) fetch(context.Context) (*wire.TestTokens, error) {
	c.requests++
	out := new(wire.TestTokens)
	for _, name := range c.active {
		kid := kidOf(c.keys[name].Public())
		if name == c.down {
			out.Missing = append(out.Missing, wire.CanaryNotReady{KID: kid})
		} else {
			out.Tokens = append(out.Tokens, wire.TestToken{KID: kid, Token: signToken(c.keys[name], map[jose.HeaderKey]any{"kid": name}, c.claims())})
		}
	}
	return out, nil
}

// poll does what the agent does between rounds.
func (c *tokenCluster) poll(ctx context.Context, s *TokenStore) {
	s.Refresh(ctx, c.samples, c.fetch)
	s.OfferRenewed(ctx, c.samples.Controls)
	s.Wait()
}

func (c *tokenCluster) round(t *testing.T, p *Prober) *wire.ProbeReport {
	c.poll(t.Context(), p.tokens)
	return p.Run(t.Context(), c.samples)
}

// A tokenService verifies JWTs with the cluster's key pairs whose names start with knows.
type tokenService struct {
	mu      sync.Mutex // held during a request
	cluster *tokenCluster
	knows   string
	// respond gets "" for a valid token.
	respond func(w http.ResponseWriter, fault string, claims tokenClaims)
}

func identical401s(w http.ResponseWriter, fault string, _ tokenClaims) {
	if fault != "" {
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func explainsErrors(w http.ResponseWriter, fault string, _ tokenClaims) {
	if fault != "" {
		http.Error(w, fault, http.StatusUnauthorized)
	}
}

func (s *tokenService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	jws := must(jose.ParseSignedCompact(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), []jose.SignatureAlgorithm{jose.ES256}))
	var claims tokenClaims
	if err := json.Unmarshal(jws.UnsafePayloadWithoutVerification(), &claims); err != nil {
		panic(err)
	}
	fault := authenticate(r, s.cluster.keys)
	if !strings.HasPrefix(jws.Signatures[0].Header.KeyID, s.knows) {
		fault = "unknown kid"
	} else if fault == "expired" && claims.Expires > time.Now().Unix() {
		fault = ""
	}
	s.respond(w, fault, claims)
}

func (s *tokenService) set(edit func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	edit()
}

func serveTokens(t *testing.T, c *tokenCluster) (*tokenService, *Prober) {
	s := &tokenService{cluster: c, respond: identical401s}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return s, newProber(t, Config{URL: server.URL})
}

func TestTokensAfterALeak(t *testing.T) {
	type responder = func(http.ResponseWriter, string, tokenClaims)
	refusesIf := func(refuses func(tokenClaims) bool) responder {
		return func(w http.ResponseWriter, fault string, c tokenClaims) {
			if refuses(c) {
				fault = "refused"
			}
			explainsErrors(w, fault, c)
		}
	}
	checksClaimsFirst := refusesIf(func(c tokenClaims) bool { return c.Audience != "api" })
	requestIDs := func(w http.ResponseWriter, fault string, c tokenClaims) {
		if fault != "" {
			explainsErrors(w, rand.Text(), c)
		}
	}
	uses := map[string]int{}
	acceptsOnce := refusesIf(func(c tokenClaims) bool {
		uses[c.ID]++
		return c.ID == "" || uses[c.ID] > 1
	})
	clockIsAhead := func(w http.ResponseWriter, fault string, c tokenClaims) {
		w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		identical401s(w, fault, c)
	}
	refusesAll, requests := refusesIf(func(tokenClaims) bool { return true }), 0
	stopsAfterControls := refusesIf(func(c tokenClaims) bool {
		requests++
		return c.ID == "" || requests > 2+repeats
	})
	refusesIdentity := refusesIf(func(c tokenClaims) bool { return c.Subject == testSubject })
	for name, c := range map[string]struct {
		before, after responder
		knows         string // after the leak
		audience      string // of the new key's tokens
		want          string
	}{
		"identical 401s":         {identical401s, identical401s, "new", "api", "tested"},
		"checks claims first":    {checksClaimsFirst, checksClaimsFirst, "new", "api", "tested"},
		"request IDs":            {requestIDs, requestIDs, "new", "api", "tested"},
		"explains errors":        {explainsErrors, explainsErrors, "new", "api", "tested"},
		"refuses the identity":   {refusesIdentity, refusesIdentity, "new", "api", "tested"},
		"only adds keys":         {identical401s, identical401s, "", "api", "accepted"},
		"never reloads":          {identical401s, identical401s, "old", "api", "accepted"},
		"stale, and was down":    {refusesAll, identical401s, "", "api", "accepted"},
		"never accepted it":      {refusesAll, identical401s, "new", "api", "controls"},
		"another audience":       {identical401s, refusesIf(func(c tokenClaims) bool { return c.Audience != "web" }), "", "web", "controls"},
		"its clock is ahead":     {identical401s, clockIsAhead, "new", "api", "controls"},
		"has no keys":            {identical401s, identical401s, "none", "api", "refuses the test identity"},
		"accepts a token once":   {acceptsOnce, acceptsOnce, "", "api", "refuses the test identity"},
		"stops during the round": {identical401s, stopsAfterControls, "new", "api", "and then refused"},
		"accepts everything":     {identical401s, func(http.ResponseWriter, string, tokenClaims) {}, "", "api", "a forged signature"},
		// Only the expired sample shows the truth here.
		"explains, bans old tokens": {explainsErrors, func(w http.ResponseWriter, fault string, c tokenClaims) {
			refusesIf(func(c tokenClaims) bool { return c.ID != "" && c.Expires < time.Now().Add(90*time.Minute).Unix() })(w, fault, c)
		}, "", "api", "accepted"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newTokenCluster("old")
			service, p := serveTokens(t, cluster)
			service.set(func() { service.respond = c.before })
			cluster.round(t, p)
			service.set(func() {
				cluster.replace("new")
				cluster.audience, cluster.ttl = c.audience, 2*time.Hour
				service.respond, service.knows = c.after, c.knows
			})
			check(t, cluster.round(t, p), c.want)
		})
	}
}

// Such a service rejects every expired sample, whether or not it has the key.
func TestExpiredSamplesShowNothingWithIdentical401s(t *testing.T) {
	cluster := newTokenCluster("withdrawn")
	cluster.replace("revoked")
	cluster.replace("new")
	cluster.samples.Samples, cluster.samples.Withdrawn = cluster.samples.Samples[:1], cluster.samples.Samples[1:]
	cluster.publish("next")
	_, p := serveTokens(t, cluster)
	r := cluster.round(t, p)
	check(t, r, "controls")
	if len(r.Controls) != 1 || len(r.Details.RefusedKeys)+len(r.Details.WithdrawnRejected) > 0 {
		t.Errorf("got %+v with %+v", r, r.Details)
	}
}

func TestTokensOfWithdrawnAndRefusedKeys(t *testing.T) {
	for knows, want := range map[string][3]int{"": {1, 0, 0}, "new": {0, 1, 0}, "new1": {0, 1, 1}} {
		cluster := newTokenCluster("old")
		service, p := serveTokens(t, cluster)
		cluster.round(t, p)
		service.set(func() {
			cluster.replace("new1", "new2")
			service.knows = knows
		})
		cluster.samples.Samples, cluster.samples.Withdrawn = nil, cluster.samples.Samples
		r := cluster.round(t, p)
		check(t, r, "controls")
		if d := r.Details; [3]int{len(d.WithdrawnAccepted), len(d.WithdrawnRejected), len(d.RefusedKeys)} != want {
			t.Errorf("a service with the keys %q: got %+v", knows, d)
		}
	}
}

func TestEachOfFiftyEndpointsMustAcceptTheToken(t *testing.T) {
	cluster := newTokenCluster("old")
	var probers []*Prober
	var services []*tokenService
	for range 50 {
		service, p := serveTokens(t, cluster)
		services = append(services, service)
		probers = append(probers, p)
	}
	store := NewTokenStore(probers...)
	rounds := func(probers []*Prober, want func(n int) string) {
		cluster.poll(t.Context(), store)
		var running sync.WaitGroup
		for n, p := range probers {
			running.Go(func() { check(t, p.Run(t.Context(), cluster.samples), want(n)) })
		}
		running.Wait()
	}
	rounds(probers[:49], func(int) string { return "controls" })
	cluster.replace("new")
	for _, service := range services[1:] {
		service.set(func() { service.knows = "new" })
	}
	wants := slices.Concat([]string{"accepted"}, slices.Repeat([]string{"tested"}, 48), []string{"controls"})
	rounds(probers, func(n int) string { return wants[n] })
	if cluster.requests != 2 {
		t.Errorf("%d requests for tokens, want one for each version", cluster.requests)
	}
}

func TestTokensOutlastARestart(t *testing.T) {
	cluster := newTokenCluster("old")
	service, p := serveTokens(t, cluster)
	var file []byte
	save := func(data []byte) error {
		file = data
		return nil
	}
	p.tokens.Persist(nil, save)
	cluster.round(t, p)
	service.set(func() {
		cluster.replace("new")
		service.knows = "new"
	})
	saved := file
	for _, c := range []struct {
		url  string
		data []byte
		want string
	}{{p.config.URL, saved, "tested"}, {p.config.URL + "/other", saved, "controls"}, {p.config.URL, saved[:len(saved)/2], "controls"}} {
		p = newProber(t, Config{URL: c.url})
		p.tokens.Persist(c.data, save)
		check(t, cluster.round(t, p), c.want)
	}
	cluster.samples.TestIdentity = ""
	cluster.poll(t.Context(), p.tokens)
	if file != nil {
		t.Error("the tokens outlast the test identity")
	}
}

func TestCommandGetsTokensInFiles(t *testing.T) {
	cluster, dir := newTokenCluster("old"), t.TempDir()
	p := newProber(t, Config{Command: `env >>env; grep -qxFf "$CHANCERY_TEST/token" valid`})
	t.Chdir(dir)
	for _, want := range []string{"controls", "tested"} {
		cluster.poll(t.Context(), p.tokens)
		token := p.tokens.tokens[len(p.tokens.tokens)-1].compact
		if err := os.WriteFile(filepath.Join(dir, "valid"), []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		check(t, p.Run(t.Context(), cluster.samples), want)
		if bytes.Contains(must(os.ReadFile("env")), []byte(token)) {
			t.Error("the token is in the environment")
		}
		cluster.replace("new")
	}
}

func TestTokensStaySecret(t *testing.T) {
	cluster := newTokenCluster("old")
	service, p := serveTokens(t, cluster)
	service.set(func() {
		service.respond = func(w http.ResponseWriter, fault string, c tokenClaims) {
			if c.Subject == testSubject {
				t.Error("a token was sent to another machine without TLS")
			}
			identical401s(w, fault, c)
		}
	})
	p.isLocal = func(net.Addr) bool { return false }
	check(t, cluster.round(t, p), "only with https")

	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(err)
		}
		defer conn.Close()
		fmt.Fprintln(conn, r.Header.Get("Authorization"))
	}))
	defer echo.Close()
	if r := cluster.round(t, newProber(t, Config{URL: echo.URL})); r.Inconclusive != errNotHTTP.Error() {
		t.Errorf("got %q", r.Inconclusive)
	}
}

func TestInvalidTokensAreNotUsed(t *testing.T) {
	type header = map[jose.HeaderKey]any
	cluster := newTokenCluster("a")
	key, plain := cluster.keys["a"], header{"kid": "a"}
	with := func(claim string, value any) string {
		claims := cluster.claims()
		claims[claim] = value
		return signToken(key, plain, claims)
	}
	for name, token := range map[string]string{
		"another key":     signToken(newKey(), plain, cluster.claims()),
		"another kid":     signToken(key, header{"kid": "b"}, cluster.claims()),
		"injected header": signToken(key, header{"kid": "a", "jku": "x"}, cluster.claims()),
		"another subject": with("sub", "admin"),
		"another claim":   with("scope", "admin"),
		"not a test":      with("jti", "1"),
		"expires":         with("exp", time.Now().Add(maxClockSkew).Unix()),
		"from the future": with("iat", time.Now().Add(time.Hour).Unix()),
		"malformed":       "eyJ.eyJ",
	} {
		var log bytes.Buffer
		store := NewTokenStore()
		store.log = slog.New(slog.NewTextHandler(&log, nil))
		store.Refresh(t.Context(), cluster.samples, func(context.Context) (*wire.TestTokens, error) {
			return &wire.TestTokens{Tokens: []wire.TestToken{{KID: kidOf(key.Public()), Token: token}}}, nil
		})
		if len(store.tokens) > 0 || !strings.Contains(log.String(), "is unusable") || strings.Contains(log.String(), token) {
			t.Errorf("%s: %d tokens, and the log %s", name, len(store.tokens), &log)
		}
	}
}

// A simulatedService has identical 401s, and runs on the clock of a synctest bubble.
type simulatedService struct {
	*tokenCluster
	*Prober
	knows     string
	downloads []time.Time
}

func simulateTokens(t *testing.T, ttl time.Duration, names ...string) *simulatedService {
	s := &simulatedService{tokenCluster: newTokenCluster(names...)}
	s.ttl = ttl
	s.Prober = newProber(t, Config{URL: "http://127.0.0.1:1", Simulate: func(sample wire.Sample) (accepts, saysRevoked bool) {
		known := strings.HasPrefix(sample.VerifierKID, s.knows)
		if !known {
			s.downloads = append(s.downloads, time.Now())
		}
		return known && sample.Test, false
	}})
	s.sleep = s.wait // the agent polls during a round
	check(t, s.round(t, s.Prober), "controls")
	return s
}

func (s *simulatedService) wait(ctx context.Context, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); s.poll(ctx, s.tokens) {
		time.Sleep(min(10*time.Second, time.Until(end)))
	}
}

func TestTokenLifetimes(t *testing.T) {
	for name, c := range map[string]struct {
		ttl, before, after time.Duration // the waits around the leak
		want               string
	}{
		"renewed without a round": {time.Hour, 5 * time.Hour, 0, "tested"},
		"short max_ttl":           {shortTokenTTL, time.Hour + 30*time.Second, 0, "tested"},
		"just valid":              {time.Hour, 0, time.Hour - maxClockSkew - time.Second, "possibly for its age"},
		"within the clock skew":   {time.Hour, 0, time.Hour - maxClockSkew, "controls"},
		"expired":                 {time.Hour, 0, 2 * time.Hour, "controls"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := simulateTokens(t, c.ttl, "old1", "old2", "old3")
				s.wait(t.Context(), c.before)
				s.replace("new1", "new2", "new3")
				s.knows = "new"
				s.wait(t.Context(), c.after)
				began := time.Now()
				r := s.round(t, s.Prober)
				check(t, r, c.want)
				if (c.want == "tested" && len(r.Rejected) != 3) || time.Since(began) > paceWindow {
					t.Errorf("got %+v after %s", r, time.Since(began))
				}
				for n := maxUnknownKIDs; n < len(s.downloads); n++ {
					if s.downloads[n].Sub(s.downloads[n-maxUnknownKIDs]) <= time.Minute {
						t.Fatalf("more than %d downloads in a minute", maxUnknownKIDs)
					}
				}
			})
		})
	}
}

func TestServiceThatLimitsTheAgeOfTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulateTokens(t, time.Hour, "old")
		offers := 0
		s.config.Simulate = func(sample wire.Sample) (accepts, saysRevoked bool) {
			offers++
			return sample.Test && offers != 2, false // the renewed token comes first, and then the old one
		}
		s.wait(t.Context(), 30*time.Minute)
		s.replace("new")
		s.config.Simulate = func(sample wire.Sample) (accepts, saysRevoked bool) {
			return sample.Test && sample.VerifierKID == "new", false
		}
		check(t, s.round(t, s.Prober), "lower the key's max_ttl")
	})
}

// No renewal has shown yet whether the service limits the age of tokens.
func TestLeakSoonAfterTheFirstToken(t *testing.T) {
	for name, c := range map[string]struct {
		maxAge      time.Duration
		knows, want string
	}{
		"correct":             {time.Hour, "new", "tested"},
		"stale, with a limit": {5 * time.Minute, "", "refuses the test identity"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := simulateTokens(t, time.Hour, "old")
				s.config.Simulate = func(sample wire.Sample) (accepts, saysRevoked bool) {
					tokens, _ := s.tokens.valid(sample.KID, s.Target())
					return sample.Test && strings.HasPrefix(sample.VerifierKID, c.knows) && time.Since(tokens[0].issuedAt) < c.maxAge, false
				}
				s.wait(t.Context(), 10*time.Minute)
				s.replace("new")
				check(t, s.round(t, s.Prober), "possibly for its age")
				s.wait(t.Context(), 11*time.Minute)
				check(t, s.round(t, s.Prober), c.want)
			})
		})
	}
}

func TestTokenRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulateTokens(t, time.Hour, "a1", "a2")
		waitForToken := func(name string) {
			t.Helper()
			digest := s.tokens.Digest(s.samples)
			s.wait(t.Context(), 10*time.Second)
			if tokens, _ := s.tokens.valid(kidOf(s.tokenCluster.keys[name].Public()), s.Target()); len(tokens) != 1 || s.tokens.Digest(s.samples) == digest {
				t.Errorf("%s has %d tokens, or no round follows", name, len(tokens))
			}
		}
		s.publish("b2")
		s.publish("b1")
		s.wait(t.Context(), time.Minute)
		s.active, s.down = []string{"b1", "b2"}, "b2"
		waitForToken("b1")
		s.down = ""
		waitForToken("b2")

		s.requests = 0
		s.wait(t.Context(), time.Hour+time.Minute)
		if s.requests != 2*3 { // the two tokens are due at different times
			t.Errorf("%d requests in an hour, although the old version no longer signs", s.requests)
		}
	})
}

func TestRefusedRequestsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, samples, requests := newProber(t, Config{Command: "false"}).tokens, newTokenCluster("a").samples, 0
		for range 360 {
			store.Refresh(t.Context(), samples, func(context.Context) (*wire.TestTokens, error) {
				requests++
				return nil, wire.Errorf(wire.Denied, "no audience")
			})
			time.Sleep(10 * time.Second)
		}
		if requests < 12 || requests > 20 {
			t.Errorf("%d requests in an hour", requests)
		}
	})
}

func TestEveryOfferOfATokenCounts(t *testing.T) {
	for name, c := range map[string]struct {
		accepts func(offer int) bool
		want    string
	}{
		"one worker is stale": {func(offer int) bool { return offer == 5 }, "accepted"},
		"expires during the last needed offer": {func(offer int) bool {
			if offer == minTokenRejections {
				time.Sleep(time.Hour)
			}
			return false
		}, "controls"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, offers := simulateTokens(t, time.Hour, "old"), 0
				s.replace("new")
				s.ttl = 2 * time.Hour
				s.config.Simulate = func(sample wire.Sample) (accepts, saysRevoked bool) {
					if sample.VerifierKID != "old" {
						return sample.Test, false
					}
					offers++
					return c.accepts(offers), false
				}
				r := s.round(t, s.Prober)
				check(t, r, c.want)
				if len(r.Rejected) > 0 {
					t.Errorf("got %+v", r)
				}
			})
		})
	}
}

func TestNextRoundReportsAForgeryAtARenewal(t *testing.T) {
	cluster := newTokenCluster("old")
	service, p := serveTokens(t, cluster)
	cluster.round(t, p)
	p.tokens.record(p.Target(), func(h *tokenHistory) { clear(h.Accepted) }) // as for a renewed token
	service.set(func() { service.respond = func(http.ResponseWriter, string, tokenClaims) {} })
	cluster.poll(t.Context(), p.tokens)
	service.set(func() { service.respond = identical401s })
	check(t, cluster.round(t, p), "a forged signature")
	check(t, cluster.round(t, p), "controls")
}

func TestForgeryVoidsAcceptedTokens(t *testing.T) {
	cluster := newTokenCluster("old")
	service, p := serveTokens(t, cluster)
	cluster.round(t, p)
	service.set(func() { service.respond = func(http.ResponseWriter, string, tokenClaims) {} })
	check(t, cluster.round(t, p), "a forged signature")
	service.set(func() {
		cluster.replace("new")
		service.respond, service.knows = identical401s, "new"
	})
	check(t, cluster.round(t, p), "controls")
}

func TestEarlierRejectionDoesNotReplaceAnAcceptance(t *testing.T) {
	cluster := newTokenCluster("old")
	service, p := serveTokens(t, cluster)
	cluster.poll(t.Context(), p.tokens)
	service.set(func() {
		cluster.replace("new")
		service.respond, service.knows = explainsErrors, "new"
	})
	check(t, cluster.round(t, p), "tested")
	service.set(func() { service.respond = identical401s })
	check(t, cluster.round(t, p), "controls")
}

func TestStaleServiceLeavesRequestsForItsRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulateTokens(t, 3*time.Minute, "old1", "old2", "old3")
		s.wait(t.Context(), 30*time.Second)
		s.knows = "old"
		s.replace("new1", "new2", "new3")
		for delay := time.Second; delay <= 16*time.Second; delay *= 2 {
			check(t, s.round(t, s.Prober), "accepted")
			s.wait(t.Context(), delay)
		}
		if len(s.downloads) != 3 {
			t.Errorf("%d downloads, want one for each new key pair", len(s.downloads))
		}
		s.knows = "new"
		if r := s.round(t, s.Prober); len(r.Rejected) != 3 {
			t.Errorf("got %+v", r)
		}
	})
}

// The limit allows 12 requests before the tokens expire: one for each key pair, and two more for three.
func TestExpiringTokensOfExposedKeysComeFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulateTokens(t, 3*time.Minute, "old1", "old2", "old3", "old4", "old5", "old6")
		s.replace("new")
		s.knows = "old1" // the last sample
		check(t, s.round(t, s.Prober), "accepted")
		s.knows = "new"
		s.wait(t.Context(), 100*time.Second)

		began := time.Now()
		var progress []wire.EndpointReport
		e := s.Probe(t.Context(), s.samples, Hooks{Progress: func(e wire.EndpointReport) { progress = append(progress, e) }})
		samples := s.samples.Samples
		want := []wire.SampleID{samples[0].SampleID, samples[1].SampleID, samples[5].SampleID}
		if !slices.Equal(e.Result.Rejected, want) || time.Since(began) > 0 {
			t.Errorf("got %+v after %s, want the rejections %v", e, time.Since(began), want)
		}
		if want := []string{samples[2].KID, samples[3].KID, samples[4].KID}; !slices.Equal(e.Untestable, want) {
			t.Errorf("untestable: %v, want %v", e.Untestable, want)
		}
		if len(progress) != 1 || progress[0].Pending || len(progress[0].Result.Controls) != 1 || len(progress[0].Result.Rejected)+len(progress[0].Untestable) > 0 {
			t.Errorf("the progress is %+v, want only the accepted control", progress)
		}
	})
}

func TestIdentityWithoutTokens(t *testing.T) {
	cluster := newTokenCluster("a")
	_, p := serveTokens(t, cluster)
	check(t, p.Run(t.Context(), cluster.samples), "the agent has no test JWT yet")
	cluster.samples.TestIdentity = ""
	check(t, p.Run(t.Context(), cluster.samples), "needs consumer register --probe-as")
}
