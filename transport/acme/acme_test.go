package acme

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// obtain walks an order to its certificate, each step at the other node.
func (c *client) obtain(key *ecdsa.PrivateKey, more map[string]any, names ...string) (leaf *x509.Certificate, chain int) {
	c.Helper()
	ask := dns(names...)
	for k, v := range more {
		ask[k] = v
	}
	order := c.post(base+"/new-order", ask)
	if order.status != http.StatusCreated || order.text("status") != "ready" {
		c.Fatalf("order: %d %s", order.status, order.body)
	}
	for i, a := range order.list("authorizations") {
		c.node = 1 - c.node
		if r := c.post(a, nil); r.text("status") != "valid" || !strings.HasSuffix(names[i], r.object["identifier"].(map[string]any)["value"].(string)) {
			c.Errorf("authorization for %s: %s", names[i], r.body)
		}
	}
	c.node = 1 - c.node
	done := c.post(order.text("finalize"), csr(c.T, key, names[0], names...))
	if done.text("status") != "valid" {
		c.Fatalf("finalize: %d %s", done.status, done.body)
	}
	c.node = 1 - c.node
	if again := c.post(order.header.Get("Location"), nil); again.text("status") != "valid" || again.text("certificate") != done.text("certificate") {
		c.Errorf("the order says %s, and before %s", again.body, done.body)
	}
	if again := c.post(order.text("finalize"), csr(c.T, key, names[0], names...)); again.text("certificate") != done.text("certificate") && again.status == http.StatusOK {
		c.Errorf("finalized twice, and there are two certificates: %s", again.body)
	}
	for rest := c.post(done.text("certificate"), nil).body; ; chain++ {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return leaf, chain
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			c.Fatal(err)
		}
		if leaf == nil {
			leaf = cert
		}
	}
}

func TestOrder(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	leaf, chain := c.obtain(newKey(t), nil, "db.corp.test", "*.apps.corp.test")
	if chain < 2 || leaf.VerifyHostname("x.apps.corp.test") != nil || leaf.VerifyHostname("db.corp.test") != nil {
		t.Errorf("%d certificates, names %v", chain, leaf.DNSNames)
	}
	serial := lifecycle.Serial(leaf.SerialNumber.Bytes())
	if row, err := f.ledger.View().Certificate(serial); err != nil || row.Requester != "web-01" || row.Profile != "web" {
		t.Errorf("in the log it is %+v, %v", row, err)
	}
	if _, err := f.ledger.View().Certificate(serial); err != nil {
		t.Error(err)
	}
	if leaf, _ = c.obtain(newKey(t), map[string]any{"profile": "web"}, "10.corp.test"); leaf == nil {
		t.Error("no certificate for a named profile")
	}
}

// TestOrderOutlastsBusyKeyStore: many ACME clients give up on a 503.
func TestOrderOutlastsBusyKeyStore(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	f.store.Fail(hsmtest.OpSign, &hsm.Busy{}, 1)
	before := f.store.Calls(hsmtest.OpSign)
	if leaf, _ := c.obtain(newKey(t), nil, "db.corp.test"); leaf == nil || f.store.Calls(hsmtest.OpSign) != before+2 {
		t.Errorf("certificate %v after %d calls", leaf != nil, f.store.Calls(hsmtest.OpSign)-before)
	}
}

// TestLongOrder: the URL of an order holds all its names.
func TestLongOrder(t *testing.T) {
	f := newFixture(t)
	var names []string
	for i := range 60 {
		names = append(names, fmt.Sprintf("host-%d.west.production.corp.test", i))
	}
	if leaf, _ := f.account("web-01").obtain(newKey(t), nil, names...); len(leaf.DNSNames) != len(names) {
		t.Errorf("%d names", len(leaf.DNSNames))
	}
}

func TestDirectory(t *testing.T) {
	f := newFixture(t)
	for node := range f.nodes {
		d := f.send(node, http.MethodGet, base+"/directory", "", nil)
		meta := d.object["meta"].(map[string]any)
		if d.text("newOrder") != base+"/new-order" || meta["externalAccountRequired"] != true || len(meta["profiles"].(map[string]any)) != 2 || d.header.Get("Content-Type") != "application/json" {
			t.Errorf("node %d: %s", node, d.body)
		}
	}
	f.speak()
	refused(t, f.send(0, http.MethodGet, base+"/directory", "", nil), acme.Malformed, "speaks ACME")
	refused(t, f.send(0, http.MethodGet, "https://pki.test/acme/other/directory", "", nil), acme.Malformed, "speaks ACME")
	refused(t, f.send(0, http.MethodGet, base+"/nothing", "", nil), acme.Malformed, "no path")
	refused(t, f.send(0, http.MethodPut, base+"/directory", joseType, nil), acme.Malformed, "does not take PUT")
}

func TestAccounts(t *testing.T) {
	f := newFixture(t)
	c := f.client()
	target := base + "/new-account"
	refused(t, c.post(target, map[string]any{}), acme.ExternalAccountRequired, "acme bind")
	refused(t, c.post(target, map[string]any{"onlyReturnExisting": true}), acme.AccountDoesNotExist, "no account")
	for range 200 { // certbot would take a hyphen for another flag
		if b := f.binding("web-01"); b.KeyID[0] == '-' || b.MACKey[0] == '-' {
			t.Fatalf("%+v begins with a hyphen", b)
		}
	}
	b := f.binding("web-01")
	wrong := b
	wrong.MACKey = f.binding("web-01").MACKey
	refused(t, c.post(target, c.bound(wrong)), acme.Unauthorized, "HMAC key")
	refused(t, c.post(target, f.client().bound(b)), acme.Unauthorized, "another account key")
	windows := b
	windows.KeyID += "\r" // of a file whose lines end as on Windows
	first := c.post(target, c.bound(windows))
	if first.status != http.StatusCreated {
		t.Fatalf("%d %s", first.status, first.body)
	}
	if again := c.post(target, map[string]any{}); again.status != http.StatusOK || again.header.Get("Location") != first.header.Get("Location") {
		t.Errorf("the account of a known key: %d %s", again.status, again.body)
	}
	other := f.client()
	refused(t, other.post(target, other.bound(b)), acme.Unauthorized, "was used")
	late := f.binding("web-01")
	f.ledger.Clock().Advance(2 * time.Hour)
	refused(t, other.post(target, other.bound(late)), acme.Unauthorized, "ended")

	c.kid = first.header.Get("Location")
	stranger := f.account("web-02")
	refused(t, stranger.post(c.kid, nil), acme.Unauthorized, "itself alone")
	if r := c.post(c.kid, map[string]any{"status": "deactivated"}); r.text("status") != "deactivated" {
		t.Errorf("%d %s", r.status, r.body)
	}
	refused(t, c.post(base+"/new-order", dns("db.corp.test")), acme.Unauthorized, "revoked")
	f.ledger.Must(t, &command.RevokePrincipal{Name: "web-02"})
	refused(t, stranger.post(base+"/new-order", dns("db.corp.test")), acme.Unauthorized, "revoked")
}

// TestSecret: a node without the newest secret sends on to the leader; without any node that
// has it the answer says why.
func TestSecret(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	old := f.nonce(0)
	order := c.post(base+"/new-order", dns("db.corp.test"))
	later := f.binding("web-01")
	f.secrets = append([][]byte{bytes.Repeat([]byte{8}, 32)}, f.secrets...)
	f.lacks[1] = &ledger.MissingKeyError{Why: "it is on its way"}
	c.node = 1
	if r := f.send(1, http.MethodPost, base+"/new-order", joseType, c.sign(base+"/new-order", old, dns("www.corp.test"))); r.status != http.StatusCreated {
		t.Errorf("a nonce of the former secret: %d %s", r.status, r.body)
	}
	if r := f.send(1, http.MethodPost, order.text("finalize"), joseType, c.sign(order.text("finalize"), f.nonce(0), csr(t, newKey(t), "", "db.corp.test"))); r.text("status") != "valid" {
		t.Errorf("an order of the former secret: %d %s", r.status, r.body)
	}
	other := f.client()
	if r := other.post(base+"/new-account", other.bound(later)); r.status != http.StatusCreated {
		t.Errorf("a binding of the former secret: %d %s", r.status, r.body)
	}
	unused := f.binding("web-01")
	f.secrets = [][]byte{bytes.Repeat([]byte{9}, 32)}
	refused(t, f.send(0, http.MethodPost, order.text("finalize"), joseType, c.sign(order.text("finalize"), f.nonce(0), csr(t, newKey(t), "", "db.corp.test"))), acme.Malformed, "no such order")
	other = f.client()
	refused(t, other.post(base+"/new-account", other.bound(unused)), acme.Unauthorized, "secret was exchanged")
	refused(t, f.send(0, http.MethodPost, base+"/new-order", joseType, c.sign(base+"/new-order", old, dns("www.corp.test"))), acme.BadNonce, "secret was exchanged")
	f.lacks[0] = &ledger.MissingKeyError{Why: "it is on its way"}
	if r := f.nodes[0].Answer(t.Context(), Request{Method: http.MethodPost, Host: "pki.test", Path: "/acme/corp/new-order", Type: joseType, Body: []byte("{}")}); r.Status != http.StatusServiceUnavailable || !strings.Contains(string(r.Body), "on its way") || r.Header.Get("Retry-After") == "" {
		t.Errorf("the leader lacks it too: %d %s", r.Status, r.Body)
	}
}

func TestMessages(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	target, ask := base+"/new-order", dns("db.corp.test")
	n := f.nonce(0)
	signed := c.sign(target, n, ask)
	if r := f.send(1, http.MethodPost, target, joseType, signed); r.status != http.StatusCreated {
		t.Fatalf("%d %s", r.status, r.body)
	}
	refused(t, f.send(1, http.MethodPost, target, joseType, signed), acme.BadNonce, "was used")
	refused(t, f.send(0, http.MethodPost, target, joseType, c.sign(target, "AAAA", ask)), acme.BadNonce, "not from this cluster")
	refused(t, f.send(0, http.MethodPost, target, joseType, c.sign(base+"/new-account", f.nonce(0), ask)), acme.Unauthorized, "signed for the url")
	refused(t, f.send(0, http.MethodPost, "https://other.test/acme/corp/new-order", joseType, c.sign(target, f.nonce(0), ask)), acme.Unauthorized, "signed for the url")
	refused(t, f.send(0, http.MethodPost, target, "application/json", signed), acme.Malformed, "jose+json")
	refused(t, f.send(0, http.MethodPost, target, joseType, []byte("{}")), acme.Malformed, "JWS")
	refused(t, f.send(0, http.MethodPost, target, joseType, bytes.Repeat([]byte{'x'}, maxBodyBytes+1)), acme.Malformed, "bytes")
	var m map[string]string
	if err := json.Unmarshal(c.sign(target, f.nonce(0), ask), &m); err != nil {
		t.Fatal(err)
	}
	m["payload"] = base64.RawURLEncoding.EncodeToString([]byte(`{"identifiers":[{"type":"dns","value":"evil.corp.test"}]}`))
	forged, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	refused(t, f.send(0, http.MethodPost, target, joseType, forged), acme.Malformed, "does not verify")
	c.key = newKey(t)
	refused(t, c.post(target, ask), acme.Malformed, "does not verify")
	old := f.nonce(0)
	f.ledger.Clock().Advance(2 * time.Hour)
	refused(t, f.send(0, http.MethodPost, target, joseType, f.account("web-01").sign(target, old, ask)), acme.BadNonce, "good for")
}

func TestNames(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	target := base + "/new-order"
	r := c.post(target, dns("db.corp.test", "www.example.com", "*.corp.test"))
	refused(t, r, acme.RejectedIdentifier, "www.example.com")
	if subs := r.object["subproblems"].([]any); len(subs) != 2 || subs[1].(map[string]any)["identifier"].(map[string]any)["value"] != "*.corp.test" {
		t.Errorf("not one subproblem for each name: %s", r.body)
	}
	refused(t, f.account("web-02").post(target, dns("db.corp.test")), acme.RejectedIdentifier, "web-02")
	refused(t, c.post(target, map[string]any{"identifiers": []acme.Identifier{{Type: "email", Value: "a@corp.test"}}}), acme.UnsupportedIdentifier, "email")
	refused(t, c.post(target, dns()), acme.Malformed, "identifiers")
	odd := dns("db.corp.test")
	odd["profile"] = "client"
	refused(t, c.post(target, odd), acme.InvalidProfile, "web, server")

	order := c.post(target, dns("db.corp.test"))
	finalize := order.text("finalize")
	refused(t, c.post(finalize, csr(t, newKey(t), "", "db.corp.test", "ftp.corp.test")), acme.BadCSR, "adds ftp.corp.test")
	refused(t, c.post(finalize, csr(t, newKey(t), "", "ftp.corp.test")), acme.BadCSR, "lacks db.corp.test")
	refused(t, c.post(finalize, csr(t, newKey(t), "ftp.corp.test", "db.corp.test")), acme.BadCSR, "adds ftp.corp.test")
	refused(t, c.post(finalize, map[string]any{"csr": "AAAA"}), acme.BadCSR, "")
	certSign := pkix.Extension{Id: []int{2, 5, 29, 15}, Critical: true, Value: []byte{3, 2, 2, 0xa4}} // as cert-manager sends it for isCA
	forCA, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"db.corp.test"}, ExtraExtensions: []pkix.Extension{certSign}}, newKey(t))
	if err != nil {
		t.Fatal(err)
	}
	refused(t, c.post(finalize, map[string]any{"csr": base64.RawURLEncoding.EncodeToString(forCA)}), acme.BadCSR, "keyCertSign")
	stranger := f.account("web-02")
	refused(t, stranger.post(finalize, csr(t, newKey(t), "", "db.corp.test")), acme.Unauthorized, "another account")
	refused(t, stranger.post(order.list("authorizations")[0], nil), acme.Unauthorized, "another account")
	refused(t, c.post(strings.Replace(finalize, "/order/", "/order/AA", 1), csr(t, newKey(t), "", "db.corp.test")), acme.Malformed, "no such order")
	// What a profile takes away between order and finalize counts.
	terms := f.ledger.View().Profile("web").ProfileTerms
	terms.Names = nil
	f.ledger.Must(t, &command.SetProfile{Name: "web", Terms: terms})
	refused(t, c.post(finalize, csr(t, newKey(t), "", "db.corp.test")), acme.BadCSR, "web-01")
}

func TestRevoke(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	key := newKey(t)
	leaf, _ := c.obtain(key, nil, "db.corp.test")
	ask := map[string]any{"certificate": base64.RawURLEncoding.EncodeToString(leaf.Raw), "reason": 4}
	target := base + "/revoke-cert"
	refused(t, f.account("web-02").post(target, ask), acme.Unauthorized, "")
	refused(t, f.client().post(target, ask), acme.Unauthorized, "private key")
	refused(t, c.post(target, map[string]any{"certificate": ask["certificate"], "reason": 6}), acme.BadRevocationReason, "6")
	holder := &client{fixture: f, key: key, node: 1}
	if r := holder.post(target, ask); r.status != http.StatusOK {
		t.Fatalf("by its own key: %d %s", r.status, r.body)
	}
	refused(t, c.post(target, ask), acme.AlreadyRevoked, "superseded")
	leaf, _ = c.obtain(newKey(t), nil, "db.corp.test")
	ask["certificate"] = base64.RawURLEncoding.EncodeToString(leaf.Raw)
	if r := c.post(target, ask); r.status != http.StatusOK {
		t.Errorf("by its account: %d %s", r.status, r.body)
	}
}

func TestKeyCompromiseFollowsReportOfIssuer(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	key := newKey(t)
	leaf, _ := c.obtain(key, nil, "db.corp.test")
	serial := lifecycle.Serial(leaf.SerialNumber.Bytes())
	f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.CACompromise}}})

	report := map[string]any{"certificate": base64.RawURLEncoding.EncodeToString(leaf.Raw), "reason": lifecycle.KeyCompromise.Code()}
	holder := &client{fixture: f, key: key}
	if r := holder.post(base+"/revoke-cert", report); r.status != http.StatusOK {
		t.Fatalf("%d %s", r.status, r.body)
	}
	refused(t, holder.post(base+"/revoke-cert", report), acme.AlreadyRevoked, "keyCompromise")
}

// certID is RFC 9773 section 4.1.
func certID(c *x509.Certificate) string {
	return base64.RawURLEncoding.EncodeToString(c.AuthorityKeyId) + "." + base64.RawURLEncoding.EncodeToString(c.SerialNumber.Bytes())
}

func TestRenewal(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	leaf, _ := c.obtain(newKey(t), nil, "db.corp.test")
	window := func(cert *x509.Certificate) (from, to time.Time) {
		t.Helper()
		r := f.send(1, http.MethodGet, base+"/renewal-info/"+certID(cert), "", nil)
		if r.status != http.StatusOK || r.header.Get("Retry-After") == "" {
			t.Fatalf("%d %s", r.status, r.body)
		}
		at := r.object["suggestedWindow"].(map[string]any)
		var err error
		if from, err = time.Parse(time.RFC3339, at["start"].(string)); err == nil {
			to, err = time.Parse(time.RFC3339, at["end"].(string))
		}
		if err != nil {
			t.Fatal(err)
		}
		return from, to
	}
	life := leaf.NotAfter.Sub(leaf.NotBefore)
	if from, to := window(leaf); from.Sub(leaf.NotBefore).Round(time.Hour) != (life/2).Round(time.Hour) || to.Sub(leaf.NotBefore).Round(time.Hour) != (life*2/3).Round(time.Hour) {
		t.Errorf("renewed from %s to %s, and it lives from %s to %s", from, to, leaf.NotBefore, leaf.NotAfter)
	}
	next, _ := c.obtain(newKey(t), map[string]any{"replaces": certID(leaf)}, "db.corp.test")
	twice := dns("db.corp.test")
	twice["replaces"] = certID(leaf)
	r := c.post(base+"/new-order", twice)
	refused(t, r, acme.AlreadyReplaced, "was replaced")
	if r.status != http.StatusConflict {
		t.Errorf("status %d", r.status)
	}
	twice["replaces"] = certID(next)
	refused(t, f.account("web-02").post(base+"/new-order", twice), acme.RejectedIdentifier, "")
	refused(t, f.send(0, http.MethodGet, base+"/renewal-info/x.y", "", nil), acme.Malformed, "")

	f.ledger.Must(t, &command.Revoke{Key: "corp", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise, Comment: "test"})
	if _, to := window(next); !to.Before(f.ledger.Clock().Now()) {
		t.Errorf("the issuer fell, and its certificate is renewed until %s only", to)
	}
}
