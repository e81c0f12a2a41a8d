package acme

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"io"
	"math/big"
	"net/http"
	"testing"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// corpSigner signs with the key of the issuer corp and leaves no record.
type corpSigner struct {
	f  *fixture
	ca *x509.Certificate
}

func (s corpSigner) Public() crypto.PublicKey { return s.ca.PublicKey }

func (s corpSigner) Sign(_ io.Reader, digest []byte, _ crypto.SignerOpts) ([]byte, error) {
	return s.f.store.Sign(s.f.Context(), hsm.Ref{ID: hsm.ObjectID(ledgertest.CKAID("corp")), SPKI: s.ca.RawSubjectPublicKeyInfo, Alg: lifecycle.ES256}, digest)
}

// lostCopy returns a certificate like cert, with another serial number and no row.
func (f *fixture) lostCopy(cert *x509.Certificate) *x509.Certificate {
	f.Helper()
	ca, err := x509.ParseCertificate(f.ledger.View().CACerts("corp")[0].DER)
	if err != nil {
		f.Fatal(err)
	}
	template := *cert
	template.SerialNumber = new(big.Int).Add(cert.SerialNumber, big.NewInt(1))
	der, err := x509.CreateCertificate(rand.Reader, &template, ca, cert.PublicKey, corpSigner{f, ca})
	if err == nil {
		cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		f.Fatal(err)
	}
	return cert
}

func TestRevokeAndReplaceUntrackedCertificate(t *testing.T) {
	f, key := newFixture(t), newKey(t)
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ops", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "corp"}, {Role: lifecycle.Signer, Keys: "corp"}}}})
	owner, holder := f.account("web-01"), &client{fixture: f, key: key}
	tracked, _ := owner.obtain(key, nil, "a.corp.test")
	lost := f.lostCopy(tracked)
	f.open(lifecycle.DNS01)
	for _, c := range []*client{owner, f.stranger(), f.client()} {
		refused(t, c.revokeCert(lost, lifecycle.Superseded), acme.Unauthorized, "sign with the certificate's private key")
	}
	wantStatus(t, "operator", f.account("ops").revokeCert(lost, lifecycle.Superseded), http.StatusOK)
	wantStatus(t, "key holder", holder.revokeCert(lost, lifecycle.KeyCompromise), http.StatusOK)
	for _, cert := range []*x509.Certificate{lost, tracked} {
		refused(t, holder.revokeCert(cert, lifecycle.KeyCompromise), acme.AlreadyRevoked, "keyCompromise")
	}

	wantStatus(t, "replace without a recovery", owner.orderReplacement(lost, "a.corp.test"), http.StatusNotFound)
	f.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	order := owner.orderReplacement(lost, "a.corp.test")
	wantStatus(t, "replace after a recovery", order, http.StatusCreated)
	for _, r := range []*reply{order, owner.post(order.header.Get("Location"), nil)} {
		if got := r.text("replaces"); got != certID(lost) {
			t.Errorf("replaces = %q, want %q", got, certID(lost))
		}
	}
}
