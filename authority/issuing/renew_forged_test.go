package issuing

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// recordDER records a certificate of corp for web-01, as a faulty leader could.
func (f *fixture) recordDER(t *testing.T, der []byte) *Issued {
	t.Helper()
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	profile, err := Profile(f.ledger.View(), "server")
	if err != nil {
		t.Fatal(err)
	}
	tbs, spki := sha256.Sum256(cert.RawTBSCertificate), sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	item := command.IssueItem{Serial: lifecycle.Serial(cert.SerialNumber.Bytes()), Issuer: "corp", Version: 1, KID: f.ledger.View().CACerts("corp")[0].KID,
		Profile: profile.Name, ProfileHash: profile.Hash[:], TBSHash: tbs[:], SPKIHash: spki[:], DNS: cert.DNSNames, Requester: web.Principal,
		NotBefore: lifecycle.Instant(cert.NotBefore.UnixMilli()), NotAfter: lifecycle.Instant(cert.NotAfter.UnixMilli()), DeadlineAt: f.ledger.Clock().At().Add(lifecycle.Minute)}
	o := f.ledger.Must(t, &command.IssueCertificates{Node: f.ledger.NodeID(), Items: []command.SignedItem{{IssueItem: item, DER: der}}})
	if g := o.Groups[0]; g.Code != "" {
		t.Fatalf("record the certificate: %s", g.Detail)
	}
	return &Issued{Serial: item.Serial, DER: der}
}

// forge returns a certificate that names corp as its issuer, and is signed with its own key.
func (f *fixture) forge(t *testing.T, key *ecdsa.PrivateKey) []byte {
	t.Helper()
	ca, err := x509.ParseCertificate(f.ledger.View().CACerts("corp")[0].DER)
	if err != nil {
		t.Fatal(err)
	}
	ca.PublicKey = key.Public()
	serial, now := f.service.newSerial().Tagged(web.Principal, "server"), f.ledger.Clock().Now()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:]), DNSNames: []string{"a.test"},
		NotBefore: now, NotAfter: now.Add(time.Hour)}, ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestRenewalVerifiesTheRecordedCertificate(t *testing.T) {
	for _, required := range []bool{false, true} {
		f, key := build(t), newKey(t)
		f.keep()
		if required {
			f.ledger.RequireSignatures(t)
		}
		_, err := f.renewWithKey(t, f.recordDER(t, f.forge(t, key)), key)
		code(t, err, "certificate_refused")

		genuine, err := f.service.Issue(ctx, f.order(key, "a.test"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.renewWithKey(t, genuine, key); err != nil {
			t.Errorf("required = %t: %v", required, err)
		}
	}
}

func TestRecordDoesNotUndoAnUntrackedRevocation(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	var der []byte
	f.service.Propose = func(_ context.Context, body command.Body) (state.Outcome, error) {
		der = body.(*command.IssueCertificates).Items[0].DER
		return state.Outcome{}, errCut
	}
	if _, err := f.service.Issue(ctx, f.order(key, "a.test")); err == nil {
		t.Fatal("a certificate was issued without its record")
	}
	facts, err := lifecycle.ReadCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	spki := sha256.Sum256(facts.SPKI)
	f.ledger.Must(t, &command.RevokeCertificates{Untracked: []command.UntrackedItem{{Reason: lifecycle.Superseded, NotAfter: facts.NotAfter, SPKIHash: spki[:],
		ID: lifecycle.UntrackedID{KID: f.ledger.View().CACerts("corp")[0].KID, Serial: lifecycle.NewRawSerial(facts.Serial)}}}})
	_, err = f.renewWithKey(t, f.recordDER(t, der), key)
	code(t, err, "certificate_revoked")
}
