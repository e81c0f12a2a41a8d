package acme

import (
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// validate completes dns-01 challenges for names and returns the authorization URLs.
func (c *client) validate(zone records, names ...string) []string {
	c.Helper()
	urls := c.post(base+"/new-order", dns(names...)).list("authorizations")
	for i, url := range urls {
		challenge := c.post(url, nil).first()
		zone["_acme-challenge."+names[i]] = c.txt(challenge["token"].(string))
		if r := c.post(challenge["url"].(string), struct{}{}); r.text("status") != "valid" {
			c.Fatalf("validate %s: %s", names[i], r.body)
		}
	}
	return urls
}

func (c *client) revokeCert(cert *x509.Certificate, reason lifecycle.Reason) *reply {
	c.Helper()
	return c.post(base+"/revoke-cert", map[string]any{"certificate": base64.RawURLEncoding.EncodeToString(cert.Raw), "reason": reason.Code()})
}

func (c *client) orderReplacement(cert *x509.Certificate, names ...string) *reply {
	c.Helper()
	order := dns(names...)
	order["replaces"] = certID(cert)
	return c.post(base+"/new-order", order)
}

func wantStatus(t *testing.T, what string, r *reply, status int) {
	t.Helper()
	if r.status != status {
		t.Errorf("%s: got %d %s, want %d", what, r.status, r.body, status)
	}
}

func TestUnboundAccountNeedsAllAuthorizations(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format9)
	zone := f.open(lifecycle.DNS01)
	owner, other, key := f.stranger(), f.stranger(), newKey(t)
	owner.validate(zone, "a.corp.test", "b.corp.test")
	cert, _ := owner.obtain(key, nil, "a.corp.test", "b.corp.test")
	denied := func(what string) {
		t.Helper()
		wantStatus(t, "revoke with "+what, other.revokeCert(cert, lifecycle.Superseded), http.StatusForbidden)
		wantStatus(t, "replace with "+what, other.orderReplacement(cert, "a.corp.test"), http.StatusForbidden)
	}
	denied("no authorization")
	other.validate(zone, "a.corp.test")
	denied("one of two authorizations")
	other.post(other.validate(zone, "b.corp.test")[0], map[string]string{"status": "deactivated"})
	denied("a deactivated authorization")
	other.validate(zone, "b.corp.test")
	wantStatus(t, "compromise without the key", other.revokeCert(cert, lifecycle.KeyCompromise), http.StatusForbidden)
	wantStatus(t, "all authorizations", other.revokeCert(cert, lifecycle.Superseded), http.StatusOK)

	holder := &client{fixture: f, key: key}
	wantStatus(t, "later compromise with the key", holder.revokeCert(cert, lifecycle.KeyCompromise), http.StatusOK)
	refused(t, holder.revokeCert(cert, lifecycle.KeyCompromise), acme.AlreadyRevoked, "keyCompromise")
}

func TestOrderingAccountOutlivesItsAuthorizations(t *testing.T) {
	for _, strict := range []bool{false, true} {
		f := newFixture(t)
		f.terms(func(terms *issuerTerms) { terms.StrictIssuance = strict })
		zone := f.open(lifecycle.DNS01)
		owner, other := f.stranger(), f.stranger()
		owner.validate(zone, "a.corp.test")
		other.validate(zone, "a.corp.test")
		cert, _ := owner.obtain(newKey(t), nil, "a.corp.test")
		f.ledger.Pass(t, 13*time.Hour)
		url := fmt.Sprintf("%s/cert/%x", base, cert.SerialNumber.Bytes())
		wantStatus(t, "owner downloads", owner.post(url, nil), http.StatusOK)
		wantStatus(t, "other downloads", other.post(url, nil), http.StatusNotFound)
		wantStatus(t, "other replaces", other.orderReplacement(cert, "a.corp.test"), http.StatusForbidden)
		wantStatus(t, "other revokes", other.revokeCert(cert, lifecycle.Superseded), http.StatusForbidden)
		wantStatus(t, "owner replaces", owner.orderReplacement(cert, "a.corp.test"), http.StatusCreated)
		wantStatus(t, "owner revokes", owner.revokeCert(cert, lifecycle.KeyCompromise), http.StatusOK)
	}
}

func TestReplaceCertificateWithoutRecordedAccount(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format4)
	zone := f.open(lifecycle.DNS01)
	owner := f.stranger()
	owner.validate(zone, "a.corp.test")
	cert, _ := owner.obtain(newKey(t), nil, "a.corp.test")
	f.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	f.ledger.Pass(t, 13*time.Hour)
	wantStatus(t, "revoke", owner.revokeCert(cert, lifecycle.Superseded), http.StatusForbidden)
	order := owner.orderReplacement(cert, "A.corp.test")
	wantStatus(t, "replace", order, http.StatusCreated)
	refused(t, owner.post(order.text("finalize"), csr(t, newKey(t), "", "a.corp.test")), acme.OrderNotReady, "not all names")
}

func TestCopiedCSRDoesNotProveCompromise(t *testing.T) {
	f := newFixture(t)
	zone := f.open(lifecycle.DNS01)
	owner, other, key := f.stranger(), f.stranger(), newKey(t)
	owner.validate(zone, "a.corp.test")
	owner.obtain(key, nil, "a.corp.test")
	other.validate(zone, "b.corp.test")
	cert, _ := other.obtain(key, nil, "b.corp.test")
	wantStatus(t, "compromise", other.revokeCert(cert, lifecycle.KeyCompromise), http.StatusForbidden)
	wantStatus(t, "superseded", other.revokeCert(cert, lifecycle.Superseded), http.StatusOK)
}

func TestUnboundAccountDoesNotInheritOperatorRole(t *testing.T) {
	f := newFixture(t)
	cert, _ := f.account("web-01").obtain(newKey(t), nil, "a.corp.test")
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "guests", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp"}, {Role: lifecycle.Operator, Keys: "corp"}}}})
	f.terms(func(terms *issuerTerms) {
		terms.ACMEChallenges = &lifecycle.ACMEChallenges{Types: []string{lifecycle.DNS01}, Networks: []string{"10.0.0.0/8"}, Principal: "guests"}
	})
	wantStatus(t, "revoke", f.stranger().revokeCert(cert, lifecycle.Superseded), http.StatusForbidden)
}

func TestAccountNeedsSignerRole(t *testing.T) {
	f := newFixture(t)
	c := f.account("web-01")
	cert, _ := c.obtain(newKey(t), nil, "a.corp.test")
	order := c.orderReplacement(cert, "a.corp.test")
	f.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "other"}}}})
	wantStatus(t, "finalize", c.post(order.text("finalize"), csr(t, newKey(t), "", "a.corp.test")), http.StatusForbidden)
	wantStatus(t, "order", c.orderReplacement(cert, "a.corp.test"), http.StatusForbidden)
}
