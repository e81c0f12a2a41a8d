package acme

import (
	"context"
	"crypto"
	"crypto/sha256"
	"encoding/base64"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
)

type issuerTerms = lifecycle.IssuerTerms

// terms changes those of corp.
func (f *fixture) terms(change func(*issuerTerms)) {
	f.Helper()
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	change(&terms)
	f.ledger.Must(f, &command.SetIssuer{Issuer: "corp", Terms: terms})
}

// records is a resolver with one TXT record for each name.
type records map[string]string

func (r records) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
}

func (r records) LookupTXT(_ context.Context, name string) ([]string, error) {
	if v, ok := r[strings.TrimSuffix(name, ".")]; ok {
		return []string{v}, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// open lets clients without a binding act as web-01.
func (f *fixture) open(types ...string) records {
	f.Helper()
	r := records{}
	f.prover.Resolver = r
	f.terms(func(t *issuerTerms) {
		t.ACMEChallenges = &lifecycle.ACMEChallenges{Types: types, Networks: []string{"10.0.0.0/8"}, Principal: "web-01"}
	})
	return r
}

// stranger opens an account without a binding.
func (f *fixture) stranger() *client {
	f.Helper()
	c := f.client()
	r := c.post(base+"/new-account", map[string]any{"termsOfServiceAgreed": true})
	if r.status != http.StatusCreated {
		f.Fatalf("%d %s", r.status, r.body)
	}
	c.kid = r.header.Get("Location")
	return c
}

// txt is what proves a name of the client in the DNS.
func (c *client) txt(token string) string {
	c.Helper()
	print, err := (&jose.JSONWebKey{Key: c.key.Public()}).Thumbprint(crypto.SHA256)
	if err != nil {
		c.Fatal(err)
	}
	sum := sha256.Sum256([]byte(token + "." + base64.RawURLEncoding.EncodeToString(print)))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// first is the first challenge of an authorization.
func (r *reply) first() map[string]any { return r.object["challenges"].([]any)[0].(map[string]any) }

// TestChallenges: a client without a binding gets what its principal may have, once it has proved
// the names.
func TestChallenges(t *testing.T) {
	f := newFixture(t)
	zone := f.open(lifecycle.DNS01, lifecycle.HTTP01)
	if d := f.send(1, http.MethodGet, base+"/directory", "", nil); d.object["meta"].(map[string]any)["externalAccountRequired"] != false {
		t.Errorf("%s", d.body)
	}
	c := f.stranger()
	refused(t, c.post(base+"/new-order", dns("www.example.com")), acme.RejectedIdentifier, "web-01")
	order := c.post(base+"/new-order", dns("db.corp.test", "*.apps.corp.test"))
	if order.text("status") != "pending" {
		t.Fatalf("%d %s", order.status, order.body)
	}
	finalize := func(o *reply) *reply {
		return c.post(o.text("finalize"), csr(t, newKey(t), "", "db.corp.test", "*.apps.corp.test"))
	}
	refused(t, finalize(order), acme.OrderNotReady, "not all names")
	c.node = 1 // it sends on to the leader
	for i, url := range order.list("authorizations") {
		a := c.post(url, nil)
		if n := len(a.object["challenges"].([]any)); n != 2-i { // a wildcard is proved in the DNS only
			t.Errorf("%d challenges: %s", n, a.body)
		}
		ch := a.first()
		zone["_acme-challenge."+[]string{"db", "apps"}[i]+".corp.test"] = c.txt(ch["token"].(string))
		done := c.post(ch["url"].(string), map[string]any{})
		if done.text("status") != "valid" || done.text("validated") == "" || done.text("url") != ch["url"] || !strings.Contains(strings.Join(done.header["Link"], " "), "<"+url+`>;rel="up"`) {
			t.Fatalf("%d %s %v", done.status, done.body, done.header)
		}
		if again := c.post(url, nil); again.text("status") != "valid" || again.first()["type"] != "dns-01" {
			t.Errorf("%s", again.body)
		}
	}
	if o := c.post(order.header.Get("Location"), nil); o.text("status") != "ready" {
		t.Errorf("%s", o.body)
	}
	if done := finalize(order); done.text("status") != "valid" {
		t.Fatalf("%d %s", done.status, done.body)
	}
	if again := c.post(base+"/new-order", dns("db.corp.test")); again.text("status") != "ready" {
		t.Errorf("a name that was proved a moment ago: %s", again.body)
	}
	if a := f.ledger.View().Token(c.kid[strings.LastIndexByte(c.kid, '/')+1:]); len(a.Account.Authorizations) != 2 {
		t.Errorf("in the log: %+v", a.Account)
	}
}

// TestFailedChallenge: the reason is in the authorization and in the order; the next order may try
// again, ten times a minute.
func TestFailedChallenge(t *testing.T) {
	f := newFixture(t)
	f.open(lifecycle.HTTP01)
	f.prover.Dial = func(context.Context, string, string) (net.Conn, error) {
		t.Error("connected to a forbidden address")
		return nil, net.ErrClosed
	}
	c := f.stranger()
	refused(t, c.post(base+"/new-order", dns("*.apps.corp.test")), acme.RejectedIdentifier, "cannot be proved")
	for i := range 11 {
		order := c.post(base+"/new-order", dns("db.corp.test"))
		ch := c.post(order.list("authorizations")[0], nil).first()
		r := c.post(ch["url"].(string), map[string]any{})
		if i == 10 {
			refused(t, r, acme.RateLimited, "a minute")
			if r.header.Get("Retry-After") != "60" {
				t.Errorf("%v", r.header)
			}
			continue
		}
		if r.text("status") != "invalid" || r.object["error"].(map[string]any)["type"] != typePrefix+"connection" {
			t.Fatalf("a name that leads to loopback: %d %s", r.status, r.body)
		}
		if o := c.post(order.header.Get("Location"), nil); o.text("status") != "invalid" || !strings.Contains(o.object["error"].(map[string]any)["detail"].(string), "leads to no address") {
			t.Errorf("%s", o.body)
		}
	}
	f.ledger.Clock().Advance(time.Minute)
	if o := c.post(base+"/new-order", dns("db.corp.test")); o.text("status") != "pending" {
		t.Errorf("%s", o.body)
	}
}

// TestUnboundAccounts: they end with the issuer's consent, and a revoked key opens no other.
func TestUnboundAccounts(t *testing.T) {
	f := newFixture(t)
	f.open(lifecycle.DNS01)
	c := f.stranger()
	if r := c.post(c.kid, map[string]any{"status": "deactivated"}); r.text("status") != "deactivated" {
		t.Fatalf("%d %s", r.status, r.body)
	}
	c.kid = ""
	refused(t, c.post(base+"/new-account", map[string]any{}), acme.Unauthorized, "new key pair")
	other := f.stranger()
	f.terms(func(t *issuerTerms) { t.ACMEChallenges = nil })
	refused(t, other.post(base+"/new-order", dns("db.corp.test")), acme.Unauthorized, "without a binding")
	refused(t, f.client().post(base+"/new-account", map[string]any{}), acme.ExternalAccountRequired, "acme bind")
	f.open(lifecycle.DNS01)
	f.acme.LimitAccounts = transport.NewQuota("accounts", transport.Rate{PerSecond: 1.0 / 60, Burst: 2}, f.ledger.Clock().Now).Take
	f.stranger()
	f.stranger()
	r := f.client().post(base+"/new-account", map[string]any{})
	refused(t, r, acme.RateLimited, "too many accounts from this address")
	if after := r.header.Get("Retry-After"); r.status != http.StatusTooManyRequests || after != "60" {
		t.Errorf("got %d with Retry-After %q", r.status, after)
	}
}

// TestUselessNetworks: an issuer that checks names only where nothing is ever asked would refuse
// every client, so its terms are refused instead.
func TestUselessNetworks(t *testing.T) {
	f := newFixture(t)
	set := func(network string) error {
		terms := f.ledger.View().Issuer("corp").IssuerTerms
		terms.ACMEChallenges = &lifecycle.ACMEChallenges{Types: []string{lifecycle.HTTP01}, Networks: []string{network}, Principal: "web-01"}
		_, err := f.service.SetIssuer(t.Context(), authority.Request{Caller: authority.Caller{Principal: ledgertest.Admin}, RequestID: uuid.Must(uuid.NewV7()).String()}, "corp", terms)
		return err
	}
	for network, why := range map[string]string{"127.0.0.0/8": "never asked", "::1/128": "never asked", "169.254.0.0/16": "never asked", "10.0.0.1/8": "no network", "10.0.0.0": "no network"} {
		if err := set(network); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", network, err)
		}
	}
	if err := set("10.0.0.0/8"); err != nil {
		t.Error(err)
	}
}
