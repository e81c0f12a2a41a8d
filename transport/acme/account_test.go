package acme

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/hmac"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority/acme"
)

// rollover is the payload of a key change, signed by the new key.
func (c *client) rollover(next *ecdsa.PrivateKey, target, account string, old *ecdsa.PrivateKey) json.RawMessage {
	c.Helper()
	o := (&jose.SignerOptions{EmbedJWK: true}).WithHeader("url", target)
	return c.jws(jose.SigningKey{Algorithm: jose.ES256, Key: next}, o, map[string]any{"account": account, "oldKey": jose.JSONWebKey{Key: old.Public()}})
}

// TestKeyChange: the URL of the account, its orders and certificates stay, and the former key is
// worth nothing.
func TestKeyChange(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	target := base + "/key-change"
	order := c.post(base+"/new-order", dns("db.corp.test"))
	next, other := newKey(t), f.account("web-02")
	refused(t, c.post(target, c.rollover(next, base+"/new-account", c.kid, c.key)), acme.Malformed, "signed for the url")
	refused(t, c.post(target, c.rollover(next, target, other.kid, c.key)), acme.Malformed, "another account")
	refused(t, c.post(target, c.rollover(next, target, c.kid, next)), acme.Malformed, "oldKey")
	refused(t, c.post(target, map[string]any{}), acme.Malformed, "no JWS")
	taken := c.post(target, c.rollover(other.key, target, c.kid, c.key))
	refused(t, taken, acme.Malformed, "has an account")
	if taken.status != http.StatusConflict || taken.header.Get("Location") != other.kid {
		t.Errorf("%d, the account of the key is said to be %q", taken.status, taken.header.Get("Location"))
	}
	r := c.post(target, c.rollover(next, target, c.kid, c.key))
	if r.status != http.StatusOK || r.header.Get("Location") != c.kid || r.text("status") != "valid" {
		t.Fatalf("%d %s", r.status, r.body)
	}
	refused(t, c.post(order.header.Get("Location"), nil), acme.Malformed, "does not verify")
	c.key = next
	if r := c.post(order.text("finalize"), csr(t, newKey(t), "", "db.corp.test")); r.text("status") != "valid" {
		t.Errorf("an order from before: %d %s", r.status, r.body)
	}
	found := f.client()
	found.key = next
	if r := found.post(base+"/new-account", map[string]any{"onlyReturnExisting": true}); r.header.Get("Location") != c.kid {
		t.Errorf("the account of the new key: %d %s", r.status, r.body)
	}
}

func TestContacts(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	if r := c.post(c.kid, map[string]any{"contact": []string{"mailto:ops@example.com"}}); r.status != http.StatusOK || len(r.list("contact")) != 1 {
		t.Errorf("%d %s", r.status, r.body)
	}
	if r := c.post(c.kid, nil); r.list("contact")[0] != "mailto:ops@example.com" {
		t.Errorf("%d %s", r.status, r.body)
	}
	refused(t, c.post(c.kid, map[string]any{"contact": []string{"tel:123"}}), acme.UnsupportedContact, "mailto")
	refused(t, c.post(c.kid, map[string]any{"contact": []string{"mailto:a@b,c@d"}}), acme.InvalidContact, "one address")
	refused(t, c.post(c.kid, map[string]any{"status": "revoked"}), acme.Malformed, "deactivated")
}

// TestTerms: who opens an account agrees to what the issuer asks.
func TestTerms(t *testing.T) {
	f := newFixture(t)
	const terms = "https://pki.test/terms"
	f.terms(func(t *issuerTerms) { t.ACMETerms = terms })
	if d := f.send(0, http.MethodGet, base+"/directory", "", nil); d.object["meta"].(map[string]any)["termsOfService"] != terms {
		t.Errorf("%s", d.body)
	}
	c := f.client()
	ask := c.bound(f.binding("web-01"))
	ask["termsOfServiceAgreed"] = false
	r := c.post(base+"/new-account", ask)
	refused(t, r, acme.UserActionRequired, terms)
	if links := strings.Join(r.header["Link"], " "); !strings.Contains(links, "<"+terms+`>;rel="terms-of-service"`) || !strings.Contains(links, `/directory>;rel="index"`) {
		t.Errorf("links: %s", links)
	}
	ask["termsOfServiceAgreed"] = true
	if r := c.post(base+"/new-account", ask); r.status != http.StatusCreated {
		t.Errorf("%d %s", r.status, r.body)
	}
}

// TestGiveUp: an order whose authorization the account gave up gets no certificate.
func TestGiveUp(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	order := c.post(base+"/new-order", dns("db.corp.test"))
	authz := order.list("authorizations")[0]
	c.node = 1 // it sends on to the leader
	refused(t, c.post(authz, map[string]any{"status": "valid"}), acme.Malformed, "deactivated")
	if r := c.post(authz, map[string]any{"status": "deactivated"}); r.text("status") != "deactivated" {
		t.Fatalf("%d %s", r.status, r.body)
	}
	if r := c.post(order.header.Get("Location"), nil); r.text("status") != "invalid" {
		t.Errorf("%d %s", r.status, r.body)
	}
	refused(t, c.post(order.text("finalize"), csr(t, newKey(t), "", "db.corp.test")), acme.OrderNotReady, "deactivated")
	c.obtain(newKey(t), nil, "db.corp.test")
}

// TestAccountDuringAnElection: the node repeats the message for a client, with its one nonce.
func TestAccountDuringAnElection(t *testing.T) {
	f := newFixture(t)
	c, bound := f.client(), f.binding("web-01")
	f.ledger.SetLeader(false)
	time.AfterFunc(300*time.Millisecond, func() { f.ledger.SetLeader(true) })
	if a := c.post(base+"/new-account", c.bound(bound)); a.status != http.StatusCreated {
		t.Errorf("%d: %s", a.status, a.body)
	}
}

func TestBindingAlgorithms(t *testing.T) {
	f, encode := newFixture(t), base64.RawURLEncoding.EncodeToString
	for alg, hash := range map[string]crypto.Hash{"HS256": crypto.SHA256, "HS384": crypto.SHA384, "HS512": crypto.SHA512} {
		c, b := f.client(), f.binding("web-01")
		secret, err := base64.RawURLEncoding.DecodeString(b.MACKey)
		if err != nil {
			t.Fatal(err)
		}
		key, err := json.Marshal(jose.JSONWebKey{Key: c.key.Public()})
		if err != nil {
			t.Fatal(err)
		}
		header := encode(fmt.Appendf(nil, `{"alg":%q,"kid":%q,"url":%q}`, alg, b.KeyID, base+"/new-account"))
		register := func(secret []byte) *reply {
			mac := hmac.New(hash.New, secret)
			mac.Write([]byte(header + "." + encode(key)))
			binding := map[string]string{"protected": header, "payload": encode(key), "signature": encode(mac.Sum(nil))}
			return c.post(base+"/new-account", map[string]any{"termsOfServiceAgreed": true, "externalAccountBinding": binding})
		}
		refused(t, register(secret[1:]), acme.Unauthorized, "HMAC key")
		wantStatus(t, alg, register(secret), http.StatusCreated)
	}
}
