package acme

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestPostAsGet(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	if r := c.post(base+"/directory", nil); r.text("newOrder") != base+"/new-order" {
		t.Errorf("directory: %d %s", r.status, r.body)
	}
	if r := c.post(base+"/new-nonce", nil); r.status != http.StatusNoContent {
		t.Errorf("new-nonce: %d %s", r.status, r.body)
	}
	refused(t, c.post(base+"/directory", map[string]any{}), acme.Malformed, "empty payload")
}

func TestAccountOrders(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	url := c.post(c.kid, nil).text("orders")
	if r := c.post(url, nil); string(r.body) != `{"orders":[]}` {
		t.Errorf("%s: %d %s", url, r.status, r.body)
	}
	refused(t, f.account("web-01").post(url, nil), acme.Unauthorized, "another account")
}

func TestNotAfter(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	order := func(field, value string) *reply {
		in := dns("db.corp.test")
		in[field] = value
		return c.post(base+"/new-order", in)
	}
	in := func(d time.Duration) string { return f.ledger.Clock().Now().Add(d).UTC().Format(time.RFC3339) }
	want := in(7 * 24 * time.Hour)
	o := order("notAfter", want)
	if o.text("notAfter") != want {
		t.Fatalf("%d %s", o.status, o.body)
	}
	f.ledger.Pass(t, 3*time.Second)
	done := c.post(o.text("finalize"), csr(t, newKey(t), "", "db.corp.test"))
	if done.text("certificate") == "" {
		t.Fatalf("%d %s", done.status, done.body)
	}
	block, _ := pem.Decode(c.post(done.text("certificate"), nil).body)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	if got := cert.NotAfter.Format(time.RFC3339); got != want {
		t.Errorf("the certificate expires at %s, want %s", got, want)
	}
	refused(t, order("notAfter", in(5*365*24*time.Hour)), acme.Malformed, "max_validity")
	refused(t, order("notAfter", in(-time.Hour)), acme.Malformed, "must be between")
	refused(t, order("notAfter", "soon"), acme.Malformed, "RFC 3339")
	refused(t, order("notBefore", want), acme.Malformed, "notBefore")
}

func TestValidChallengesAreNotRateLimited(t *testing.T) {
	f := newFixture(t)
	zone, c := f.open(lifecycle.DNS01), f.stranger()
	var names []string
	for i := range 12 {
		names = append(names, fmt.Sprintf("a%d.corp.test", i))
	}
	for i, url := range c.post(base+"/new-order", dns(names...)).list("authorizations") {
		ch := c.post(url, nil).first()
		zone["_acme-challenge."+names[i]] = c.txt(ch["token"].(string))
		if r := c.post(ch["url"].(string), map[string]any{}); r.text("status") != "valid" {
			t.Fatalf("%s: %d %s", names[i], r.status, r.body)
		}
	}
}

func TestBindingWithSeveralUses(t *testing.T) {
	f := newFixture(t)
	b := f.bindingFor("web-01", 3)
	register := func() *reply {
		c := f.client()
		return c.post(base+"/new-account", c.bound(b))
	}
	for range 3 {
		if r := register(); r.status != http.StatusCreated {
			t.Fatalf("%d %s", r.status, r.body)
		}
	}
	refused(t, register(), acme.Unauthorized, "all of its 3 accounts")
}
