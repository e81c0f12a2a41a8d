package issuing

import (
	"crypto/ecdsa"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// addToken returns a caller with a new token of web-01.
func (f *fixture) addToken(t *testing.T, id string) authority.Caller {
	t.Helper()
	hash := sha256.Sum256([]byte(id))
	f.ledger.Must(t, &command.AddToken{ID: id, Principal: "web-01", Hash: hash[:], ExpiresAt: f.ledger.Clock().At().Add(lifecycle.Day)})
	return authority.Caller{Principal: "web-01", TokenID: id}
}

func (f *fixture) issueAs(t *testing.T, caller authority.Caller, key *ecdsa.PrivateKey) *Issued {
	t.Helper()
	order := f.order(key, "a.test")
	order.Caller = caller
	cert, err := f.service.Issue(ctx, order)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func (f *fixture) renewAs(t *testing.T, caller authority.Caller, old *Issued, key *ecdsa.PrivateKey) (*Issued, error) {
	t.Helper()
	r := Renewal{Serial: old.Serial, CSR: csr(t, key), At: f.ledger.Clock().At(), RequestID: newID(f),
		Authenticate: func() (authority.Caller, error) { return caller, nil }}
	r.Proof = prove(t, f, &r, key)
	return f.service.Renew(ctx, r)
}

func revokeAsCompromised(id string) *command.RevokeSources {
	return &command.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromToken.Of(id)}}
}

func TestRenewalEndsWithCompromisedToken(t *testing.T) {
	for _, inFlight := range []bool{false, true} {
		t.Run(fmt.Sprint("in flight ", inFlight), func(t *testing.T) {
			f, key := build(t), newKey(t)
			f.keep()
			first := f.issueAs(t, f.addToken(t, "stolen-token"), key)
			f.ledger.Must(t, &command.RevokeToken{ID: "stolen-token"})
			successor, err := f.renewWithKey(t, first, key)
			if err != nil {
				t.Fatalf("renew after a routine revocation: %v", err)
			}

			revoke := func() { f.ledger.Must(t, revokeAsCompromised("stolen-token")) }
			if inFlight {
				f.log.beforeEntry = revoke
			} else {
				revoke()
			}
			for _, cert := range []*Issued{successor, first} {
				_, err = f.renewWithKey(t, cert, key)
				code(t, err, "denied")
			}
			_, err = f.renewAs(t, authority.Caller{Principal: "admin"}, successor, key)
			code(t, err, "denied")

			renewed, err := f.renewAs(t, f.addToken(t, "replacement"), successor, key)
			if err != nil {
				t.Fatalf("renew with a new token: %v", err)
			}
			if _, err := f.renewWithKey(t, renewed, key); err != nil {
				t.Errorf("renew the new token's certificate with its key: %v", err)
			}
		})
	}
}

// Any token of its requester may have requested a certificate from before format 6.
func TestRenewalEndsForUnrecordedSource(t *testing.T) {
	f, key := buildWithFormat(t, command.Format5), newKey(t)
	f.keep()
	old := f.issueAs(t, f.addToken(t, "stolen-token"), key)
	if row, err := f.ledger.View().Certificate(old.Serial); err != nil || row.Sources != nil {
		t.Fatalf("a row of format 5 has sources: %+v, %v", row, err)
	}
	f.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	successor, err := f.renewWithKey(t, old, key)
	if err != nil {
		t.Fatalf("renew after the upgrade: %v", err)
	}
	otherKey := newKey(t)
	other := f.issueAs(t, f.addToken(t, "other-token"), otherKey)

	f.ledger.Must(t, revokeAsCompromised("stolen-token"))
	_, err = f.renewWithKey(t, successor, key)
	code(t, err, "denied")
	if _, err := f.renewWithKey(t, other, otherKey); err != nil {
		t.Errorf("renew the certificate of another token: %v", err)
	}
}

func TestTokenIsKeptWhileItsCertificateIsValid(t *testing.T) {
	f := build(t)
	f.keep()
	cert := f.issueAs(t, f.addToken(t, "used-token"), newKey(t))
	row, err := f.ledger.View().Certificate(cert.Serial)
	if err != nil {
		t.Fatal(err)
	}
	f.addToken(t, "unused-token")
	for at, want := range map[lifecycle.Instant][]string{row.NotAfter: {"unused-token"}, row.NotAfter.Add(2 * lifecycle.Day): {"unused-token", "used-token"}} {
		ids, err := f.ledger.View().CollectableTokens(at)
		ids = slices.DeleteFunc(ids, func(id string) bool { return id != "used-token" && id != "unused-token" })
		if err != nil || !slices.Equal(ids, want) {
			t.Errorf("collectable at %s: got %v, %v, want %v", at, ids, err, want)
		}
	}
}
