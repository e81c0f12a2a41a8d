package signing_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// secondNode is the ledger as node2 sees it.
type secondNode struct{ *ledgertest.Ledger }

func (secondNode) NodeID() lifecycle.NodeID { return ledgertest.NodeID("node2") }

// probeFixture has the JWT key api with a key pair on each of two nodes, and its consumer shop.
type probeFixture struct {
	*fixture
	second    *signing.Signer
	collector *signing.TestTokenCollector
	shop      command.ConsumerRecord
	caller    authority.Caller

	// afterSecond runs when the second node has responded, and can replace its error.
	afterSecond func() error
}

func newProbeFixture(t *testing.T, change func(*lifecycle.Policy)) *probeFixture {
	f := &probeFixture{fixture: build(t), caller: authority.Caller{Principal: "shop", TokenID: "token-shop"}}
	config := f.signer.Config
	config.Ledger = secondNode{f.ledger}
	config.Record = func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
		return f.ledger.Propose(ctx, f.ledger.Command(&command.RecordSignatures{Node: config.Ledger.NodeID(), Groups: groups}))
	}
	f.second = signing.New(config)
	f.collector = &signing.TestTokenCollector{Signer: f.signer, Ask: func(ctx context.Context, _ lifecycle.NodeID, r signing.TestTokenRequest) (signing.TestToken, error) {
		token, err := f.second.SignTestToken(ctx, f.ledger.NodeID(), r)
		if err == nil && f.afterSecond != nil {
			err = f.afterSecond()
		}
		return token, err
	}}

	policy := lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256)
	if change != nil {
		change(&policy)
	}
	intents := []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID("api-a")}, {Node: config.Ledger.NodeID(), CKAID: ledgertest.CKAID("api-b")}}
	slices.SortFunc(intents, func(a, b command.Intent) int { return strings.Compare(string(a.Node), string(b.Node)) })
	f.ledger.Must(t, &command.CreateKey{Name: "api", Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r", Policy: policy, Instances: intents})
	for _, i := range intents {
		object, err := f.store.Generate(hsmtest.Context(t), hsm.Spec{ID: hsm.ObjectID(i.CKAID), Alg: lifecycle.ES256})
		if err != nil {
			t.Fatal(err)
		}
		kid, err := publish.Thumbprint(object.SPKI)
		if err != nil {
			t.Fatal(err)
		}
		f.ledger.Must(t, &command.BindInstance{Key: "api", Version: 1, Node: i.Node, CKAID: i.CKAID, SPKI: object.SPKI, KID: kid, Driver: "soft"})
	}
	f.ledger.Must(t, &command.ActivateVersion{Key: "api", Version: 1, Early: true, Comment: "test"})

	f.shop = command.ConsumerRecord{Name: "shop", Owner: "o", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"api", "ci"}, Lifetime: lifecycle.Day,
		TestIdentity: &command.TestIdentity{Name: "chancery-probe", Audience: "shop-api", Issuer: "https://issuer.test"}}
	f.setGrantorRoles(lifecycle.Admin, lifecycle.Signer)
	f.ledger.Must(t, &command.RegisterConsumer{Consumer: f.shop})
	f.addToken("token-shop")
	return f
}

// setGrantorRoles replaces the roles of the admin, who sets the test identity.
func (f *probeFixture) setGrantorRoles(roles ...lifecycle.Role) {
	old := f.ledger.View().Principal(ledgertest.Admin)
	admin := command.PrincipalRecord{Name: old.Name, Kind: old.Kind, SSHKeys: old.SSHKeys, Certs: old.Certs}
	for _, role := range roles {
		admin.Grants = append(admin.Grants, lifecycle.Grant{Role: role, Keys: "*"})
	}
	f.ledger.Must(f.t, &command.AddPrincipal{Principal: admin, Replace: true})
}

func (f *probeFixture) addToken(id string) {
	hash := authority.HashToken(id)
	f.ledger.Must(f.t, &command.AddToken{ID: id, Principal: "shop", Hash: hash[:], ExpiresAt: f.ledger.Clock().At().Add(lifecycle.Day)})
}

func (f *probeFixture) update(change func(*command.ConsumerRecord)) {
	change(&f.shop)
	f.ledger.Must(f.t, &command.UpdateConsumer{Consumer: f.shop})
}

func (f *probeFixture) setPolicy(change func(*lifecycle.Policy)) {
	policy := f.ledger.View().Key("api").Policy
	change(&policy)
	f.ledger.Must(f.t, &command.SetPolicy{Key: "api", Policy: policy})
}

// collect returns the released tokens.
func (f *probeFixture) collect(key string) (tokens []string, err error) {
	collected, err := f.collector.Collect(ctx, signing.Request{Caller: f.caller, ID: newID(), Key: key})
	if err != nil {
		return nil, err
	}
	for _, t := range collected.Tokens {
		if t.Compact != "" {
			tokens = append(tokens, t.Compact)
		}
	}
	return tokens, nil
}

func (f *probeFixture) mustCollect(want int) []string {
	f.t.Helper()
	tokens, err := f.collect("api")
	if err != nil || len(tokens) != want {
		f.t.Fatalf("got %d tokens (%v), want %d", len(tokens), err, want)
	}
	return tokens
}

func (f *probeFixture) askSecond(from lifecycle.NodeID) error {
	_, err := f.second.SignTestToken(ctx, from, signing.TestTokenRequest{Key: "api", Consumer: f.caller.Principal, TokenID: f.caller.TokenID, RequestID: newID()})
	return err
}

func testTokenClaims(t *testing.T, token string) (claims map[string]any) {
	t.Helper()
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		t.Fatalf("cannot decode the claims of %s", token)
	}
	return claims
}

func TestTestTokenHasOnlyTheClaimsOfTheIdentity(t *testing.T) {
	f := newProbeFixture(t, func(p *lifecycle.Policy) { p.MaxTTL = 10 * lifecycle.Minute })
	now := float64(f.ledger.Clock().Now().Unix())
	for _, token := range f.mustCollect(2) {
		claims := testTokenClaims(t, token)
		want := map[string]any{"sub": "chancery-probe", "aud": "shop-api", "iss": "https://issuer.test", "iat": now, "exp": now + 600, "jti": claims["jti"]}
		if !maps.Equal(claims, want) || !strings.HasPrefix(claims["jti"].(string), idp.TestTokenPrefix) {
			t.Errorf("claims = %v, want %v and the prefix of test tokens", claims, want)
		}
	}
	if intents, released := f.audit.count(audit.SignIntent), f.audit.count(audit.SignReleased); intents != 2 || released != 2 {
		t.Errorf("the journal has %d intents and %d releases, want 2 of each", intents, released)
	}
	for _, r := range f.audit.records {
		if r.Verb != audit.TestTokenVerb || r.Principal != "shop" {
			t.Errorf("record %+v is not a test by the consumer", r)
		}
	}
}

func TestMachinesShareTestTokens(t *testing.T) {
	f := newProbeFixture(t, nil)
	var machines sync.WaitGroup
	for range 100 {
		machines.Go(func() {
			if tokens, err := f.collect("api"); len(tokens) != 2 {
				t.Errorf("got %d tokens (%v), want 2", len(tokens), err)
			}
		})
	}
	machines.Wait()
	first := f.mustCollect(2)
	if n := f.store.Calls(hsmtest.OpSign); n != 2 {
		t.Errorf("%d signatures for 2 key pairs", n)
	}

	f.ledger.Pass(t, 10*time.Minute)
	renewed := f.mustCollect(2)
	if renewed[0] == first[0] || renewed[1] == first[1] {
		t.Error("a token was reused after a sixth of its lifetime")
	}

	f.update(func(c *command.ConsumerRecord) {
		c.TestIdentity = &command.TestIdentity{Name: "other", Audience: "shop-api"}
	})
	f.caller.TokenID = "token-shop-2"
	f.addToken(f.caller.TokenID)
	for _, token := range f.mustCollect(2) {
		if subject := testTokenClaims(t, token)["sub"]; subject != "other" {
			t.Errorf("after the identity has changed, a token is for %v", subject)
		}
	}
}

// Each change ends the right to test tokens, before a request and during one, even if they are cached.
func TestTestTokensEndWithTheRightToSign(t *testing.T) {
	for name, end := range map[string]func(*probeFixture){
		"identity removed": func(f *probeFixture) { f.update(func(c *command.ConsumerRecord) { c.TestIdentity = nil }) },
		"identity renamed": func(f *probeFixture) {
			f.update(func(c *command.ConsumerRecord) {
				c.TestIdentity = &command.TestIdentity{Name: "other", Audience: "shop-api"}
			})
		},
		"key not listed":    func(f *probeFixture) { f.update(func(c *command.ConsumerRecord) { c.Keys = []lifecycle.KeyID{"ci"} }) },
		"consumer retired":  func(f *probeFixture) { f.ledger.Must(f.t, &command.RetireConsumer{Name: "shop", Comment: "test"}) },
		"token revoked":     func(f *probeFixture) { f.ledger.Must(f.t, &command.RevokeToken{ID: "token-shop"}) },
		"key replaced":      func(f *probeFixture) { f.ledger.Must(f.t, replacementOf(f.fixture, "api")) },
		"other callers":     func(f *probeFixture) { f.setPolicy(func(p *lifecycle.Policy) { p.AllowedCallers = []string{"robot"} }) },
		"grantor's role":    func(f *probeFixture) { f.setGrantorRoles(lifecycle.Admin) },
		"grantor no caller": func(f *probeFixture) { f.setPolicy(func(p *lifecycle.Policy) { p.AllowedCallers = []string{"shop"} }) },
		"other audiences":   func(f *probeFixture) { f.setPolicy(func(p *lifecycle.Policy) { p.Audiences = []string{"bank"} }) },
		"other issuer":      func(f *probeFixture) { f.setPolicy(func(p *lifecycle.Policy) { p.Issuer = "https://other.test" }) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newProbeFixture(t, nil)
			f.mustCollect(2)
			index := f.ledger.View().Position().Index + 1
			f.afterSecond = func() error {
				end(f)
				return nil
			}
			if tokens, err := f.collect("api"); err == nil {
				t.Errorf("%d tokens were released after the change", len(tokens))
			}
			if f.ledger.View().Fence(index) == nil {
				t.Error("the change opened no fence")
			}
			f.afterSecond = nil
			if tokens, err := f.collect("api"); err == nil {
				t.Errorf("a later request got %d tokens", len(tokens))
			}
			if f.askSecond(f.ledger.NodeID()) == nil {
				t.Error("the second node released a token")
			}
			if n := f.store.Calls(hsmtest.OpSign); n != 2 {
				t.Errorf("%d signatures, want the first 2", n)
			}
		})
	}
}

func TestCachedTestTokenPassesTheReleaseCheck(t *testing.T) {
	f := newProbeFixture(t, nil)
	f.mustCollect(2)
	checks := 0
	f.lease.hook = func() { // the first check is the admission
		if checks++; checks == 2 {
			f.seal.Store(&lifecycle.Seal{})
		}
	}
	code(t, f.askSecond(f.ledger.NodeID()), string(state.Sealed))
}

func TestTestTokensAreDenied(t *testing.T) {
	f := newProbeFixture(t, nil)
	f.create("ci-jwt", lifecycle.ForToken, lifecycle.ES256, nil)
	_, err := f.collect("ci") // an artifact key that the consumer lists
	code(t, err, "denied")
	_, err = f.collect("ci-jwt")
	code(t, err, "denied")
	_, err = f.signer.SignJWT(ctx, signing.Request{Caller: f.caller, ID: newID(), Key: "api"}, []byte(`{"sub":"admin"}`), "", 0)
	code(t, err, "denied")
	code(t, f.askSecond(ledgertest.Join(t, f.ledger, "keyless")), "denied")
	f.caller = robot // a signer of ci-jwt
	_, err = f.collect("ci-jwt")
	code(t, err, "denied")
	if n := f.store.Calls(hsmtest.OpSign); n != 0 {
		t.Errorf("%d signatures, want none", n)
	}
}

func TestUnavailableNodeOnlyLeavesItsTestTokenOut(t *testing.T) {
	f := newProbeFixture(t, nil)
	f.afterSecond = func() error { return errors.New("connection reset") }
	f.mustCollect(1)
	f.afterSecond = func() error {
		f.ledger.Must(t, &command.SetNodeRoles{ID: ledgertest.NodeID("node2")})
		return nil
	}
	f.mustCollect(1)
}

func TestTestTokensOfAStrictKeyAreRecorded(t *testing.T) {
	f := newProbeFixture(t, func(p *lifecycle.Policy) { p.Strict = true })
	record := f.record
	f.record = func(context.Context, []command.SignatureGroup) (state.Outcome, error) {
		return state.Outcome{}, errDisk
	}
	_, err := f.collect("api")
	code(t, err, string(state.NotRecorded))
	f.record = record
	f.mustCollect(2)
	if n := f.entries.Load(); n != 1 {
		t.Errorf("this node recorded %d entries, want 1", n)
	}
}
