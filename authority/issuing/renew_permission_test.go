package issuing

import (
	"crypto/ecdsa"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (f *fixture) renewWithKey(t *testing.T, old *Issued, key *ecdsa.PrivateKey) (*Issued, error) {
	t.Helper()
	r := Renewal{Serial: old.Serial, CSR: csr(t, key), At: f.ledger.Clock().At(), RequestID: newID(f)}
	r.Proof = prove(t, f, &r, key)
	return f.service.Renew(ctx, r)
}

func TestRenewalRequiresSignerRole(t *testing.T) {
	for _, inFlight := range []bool{false, true} {
		t.Run(fmt.Sprintf("in flight %t", inFlight), func(t *testing.T) {
			f, key := build(t), newKey(t)
			f.keep()
			cert, err := f.service.Issue(ctx, f.order(key, "a.test"))
			if err != nil {
				t.Fatal(err)
			}
			ungrant := func() {
				f.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
					Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "corp"}}}})
			}
			if inFlight {
				f.log.beforeEntry = ungrant
			} else {
				ungrant()
			}
			_, err = f.renewWithKey(t, cert, key)
			code(t, err, "denied")
			row, err := f.ledger.View().Certificate(cert.Serial)
			if err != nil {
				t.Fatal(err)
			}
			if row.ReplacedBy != nil {
				t.Error("a successor was recorded")
			}
		})
	}
}

func TestRenewalDoesNotBypassACMEAccount(t *testing.T) {
	for _, unbound := range []bool{false, true} {
		f, key := build(t), newKey(t)
		f.keep()
		terms := f.ledger.View().Issuer("corp").IssuerTerms
		terms.ACME = []string{"server"}
		terms.ACMEChallenges = &lifecycle.ACMEChallenges{Types: []string{lifecycle.DNS01}, Networks: []string{"10.0.0.0/8"}, Principal: "web-01"}
		f.ledger.Must(t, &command.SetIssuer{Issuer: "corp", Terms: terms})
		f.ledger.Must(t, &command.AddAccount{ID: "account-1", Principal: "web-01", Issuer: "corp", SPKI: []byte("account key"), Unbound: unbound})
		order := f.order(key, "a.test")
		order.Caller.TokenID = "account-1"
		cert, err := f.service.Issue(ctx, order)
		if err != nil {
			t.Fatal(err)
		}
		if !unbound {
			if cert, err = f.renewWithKey(t, cert, key); err != nil {
				t.Fatal(err)
			}
			f.ledger.Must(t, &command.RevokeToken{ID: "account-1"})
		}
		_, err = f.renewWithKey(t, cert, key)
		code(t, err, "denied")
	}
}
