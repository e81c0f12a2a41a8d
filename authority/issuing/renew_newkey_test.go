package issuing

import (
	"crypto/ecdsa"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// rekey renews old, which certifies key, for a new key.
func (f *fixture) rekey(t *testing.T, old *Issued, key *ecdsa.PrivateKey) (*Issued, *ecdsa.PrivateKey) {
	t.Helper()
	next := newKey(t)
	r := Renewal{Serial: old.Serial, CSR: csr(t, next), At: f.ledger.Clock().At(), RequestID: newID(f)}
	r.Proof = prove(t, f, &r, key)
	cert, err := f.service.Renew(ctx, r)
	if err != nil {
		t.Fatal(err)
	}
	return cert, next
}

func (f *fixture) limitKeyLifetime(t *testing.T, limit lifecycle.Milliseconds) {
	t.Helper()
	terms := pki.Builtin("server").Terms
	terms.MaxKeyLifetime = limit
	f.ledger.Must(t, &command.SetProfile{Name: "server", Terms: terms})
}

func TestMaxKeyLifetime(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	cert := f.mustIssue(f.order(key, "a.test")) // for 30 days, before there is a limit
	f.limitKeyLifetime(t, 45*lifecycle.Day)

	f.ledger.Pass(t, 14*24*time.Hour)
	cert, err := f.renewWithKey(t, cert, key)
	if err != nil {
		t.Fatalf("renew until day 44: %v", err)
	}
	f.ledger.Pass(t, 2*24*time.Hour)
	_, err = f.renewWithKey(t, cert, key)
	code(t, err, "key_too_old")
	_, err = f.service.Issue(ctx, f.order(key, "b.test"))
	code(t, err, "key_too_old")

	cert, key = f.rekey(t, cert, key)
	if _, err := f.renewWithKey(t, cert, key); err != nil {
		t.Errorf("renew the new key: %v", err)
	}
}

func TestKeyOfPrincipalIsNotDiscarded(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	cert := f.mustIssue(f.order(key, "a.test"))
	rekey := func(discard bool) error {
		r := Renewal{Serial: cert.Serial, CSR: csr(t, newKey(t)), At: f.ledger.Clock().At(), RequestID: newID(f), DiscardsKey: discard}
		r.Proof = prove(t, f, &r, key)
		_, err := f.service.Renew(ctx, r)
		return err
	}
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ops", Kind: lifecycle.Person, Certs: []string{ledgertest.KeyHash(key)}}})
	code(t, rekey(true), "certificate_refused")
	if err := rekey(false); err != nil {
		t.Errorf("a caller who keeps the old key: %v", err)
	}

	// After key_too_old, cert renew and cert issue --daemon would replace the key.
	f.limitKeyLifetime(t, lifecycle.Minute)
	_, err := f.renewWithKey(t, cert, key)
	code(t, err, "certificate_refused")
	_, err = f.service.Issue(ctx, f.order(key, "a.test"))
	code(t, err, "certificate_refused")

	f.ledger.Must(t, &command.RevokePrincipal{Name: "ops"})
	if err := rekey(true); err != nil {
		t.Errorf("after the principal was revoked: %v", err)
	}

	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "lead", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}}}})
	byLead := f.ledger.Command(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "pay-x", Kind: lifecycle.Service, Certs: []string{ledgertest.KeyHash(key)}}})
	byLead.Header.Actor = "lead"
	if o, err := f.ledger.Propose(ctx, byLead); err != nil || !o.OK() {
		t.Fatal(o.Err(), err)
	}
	if err := rekey(true); err != nil {
		t.Errorf("after another team registered the key: %v", err)
	}
}

func TestShortKeyLifetimeAllowsOneCertificate(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	f.limitKeyLifetime(t, lifecycle.Minute)
	order := f.order(key, "a.test")
	cert := f.mustIssue(order)
	if again := f.mustIssue(order); again.Serial != cert.Serial {
		t.Errorf("a retry returned %s, want %s", again.Serial, cert.Serial)
	}
	_, err := f.renewWithKey(t, cert, key)
	code(t, err, "key_too_old")
}

func TestCompromisedKeyEndsRenewalsToOtherKeys(t *testing.T) {
	for name, ownerRekeyed := range map[string]bool{"first key": false, "later key": true} {
		t.Run(name, func(t *testing.T) {
			f, stolen, otherKey := build(t), newKey(t), newKey(t)
			f.keep()
			caller := f.addToken(t, "owner-token")
			owners, other := f.issueAs(t, caller, stolen), f.issueAs(t, caller, otherKey)
			if ownerRekeyed {
				owners, stolen = f.rekey(t, owners, stolen)
			}
			other, otherKey = f.rekey(t, other, otherKey)

			thiefs, thiefsKey := f.rekey(t, owners, stolen)
			for range 40 { // more than a row has sources
				thiefs, thiefsKey = f.rekey(t, thiefs, thiefsKey)
			}
			owners, err := f.renewWithKey(t, owners, stolen)
			if err != nil {
				t.Fatal(err)
			}
			f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: owners.Serial, Reason: lifecycle.KeyCompromise}}})

			_, err = f.renewWithKey(t, thiefs, thiefsKey)
			code(t, err, "denied")
			if _, err := f.renewWithKey(t, other, otherKey); err != nil {
				t.Errorf("renew another certificate of the same token: %v", err)
			}
			// The cluster cannot tell a thief's successor from the owner's, but the owner has a credential.
			renewed, err := f.renewAs(t, caller, thiefs, thiefsKey)
			if err != nil {
				t.Fatalf("renew with a credential: %v", err)
			}
			f.rekey(t, renewed, thiefsKey)
		})
	}
}

// cert issue --daemon certifies the same key at each start, so the certificate that a thief renewed
// need not be among the key's newest.
func TestCompromisedKeyWithManyCertificates(t *testing.T) {
	f, stolen := build(t), newKey(t)
	f.keep()
	caller := f.addToken(t, "owner-token")
	owners := f.issueAs(t, caller, stolen)
	thiefs, thiefsKey := f.rekey(t, owners, stolen)
	for range 20 {
		f.ledger.Pass(t, time.Second)
		owners = f.issueAs(t, caller, stolen)
	}
	f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: owners.Serial, Reason: lifecycle.KeyCompromise}}})
	_, err := f.renewWithKey(t, thiefs, thiefsKey)
	code(t, err, "denied")
	renewed, err := f.renewAs(t, caller, thiefs, thiefsKey)
	if err != nil {
		t.Fatalf("renew with a credential: %v", err)
	}
	f.rekey(t, renewed, thiefsKey)
}
