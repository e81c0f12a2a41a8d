package issuing

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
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

// alterRecords makes the leader change the record of every certificate.
func (f *fixture) alterRecords(alter func(*command.IssueItem)) {
	f.service.Propose = func(ctx context.Context, body command.Body) (state.Outcome, error) {
		if c, ok := body.(*command.IssueCertificates); ok {
			it := c.Items[0]
			alter(&it.IssueItem)
			body = &command.IssueCertificates{Node: c.Node, Items: []command.SignedItem{it}}
		}
		return f.log.propose(ctx, body)
	}
}

func TestAlteredRecordEndsRenewals(t *testing.T) {
	for name, alter := range map[string]func(*command.IssueItem){
		"no token":         func(it *command.IssueItem) { it.TokenID = "" },
		"another source":   func(it *command.IssueItem) { it.TokenID, it.Source = "", "cert:0123456789abcdef" },
		"as an old record": func(it *command.IssueItem) { it.TokenID, it.Salt = "", nil },
	} {
		t.Run(name, func(t *testing.T) {
			h, key := newSSHHost(t), newKey(t)
			h.keep()
			caller := h.addToken(t, "stolen-token")
			h.ledger.RequireSignatures(t)
			h.mustRenew(h.request())
			h.alterRecords(alter)
			cert := h.issueAs(t, caller, key)
			h.certify(newKey(t))
			h.service.Propose = h.log.propose

			_, err := h.renewWithKey(t, cert, key)
			code(t, err, "denied")
			h.refused(h.request(), "denied", "does not match its serial number")
			v := h.ledger.View()
			page, err := v.FindCertificates(state.CertQuery{Derived: v.DerivedFrom(lifecycle.FromNode.Of("leader"))})
			if err != nil || len(page.Certificates) != 2 {
				t.Errorf("removing the leader would revoke %d certificates (%v), want the two altered ones", len(page.Certificates), err)
			}
		})
	}
}

// signTagged returns a genuine certificate of corp with a serial number as releases before format 8 created it.
func (f *fixture) signTagged(t *testing.T, key *ecdsa.PrivateKey) []byte {
	t.Helper()
	var cert struct {
		TBS       asn1.RawValue
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	if _, err := asn1.Unmarshal(f.forge(t, key), &cert); err != nil {
		t.Fatal(err)
	}
	i, digest := f.ledger.View().Instance("corp", 1, f.ledger.NodeID()), sha256.Sum256(cert.TBS.FullBytes)
	signature, err := f.store.Sign(hsmtest.Context(t), hsm.Ref{ID: hsm.ObjectID(i.CKAID), SPKI: i.SPKI, Alg: lifecycle.ES256}, digest[:])
	if err != nil {
		t.Fatal(err)
	}
	cert.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	der, err := asn1.Marshal(cert)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestUnboundCertificateKeepsRenewing(t *testing.T) {
	f, key := buildWithFormat(t, command.Format7), newKey(t)
	f.keep()
	f.ledger.RequireSignatures(t)
	old := f.recordDER(t, f.signTagged(t, key))
	f.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	for want, cert := range map[lifecycle.SourceBinding]*Issued{lifecycle.SourceUnbound: old, lifecycle.SourceBound: f.issueAs(t, web, key)} {
		next, err := f.renewWithKey(t, cert, key)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.storedCert(next).SourceBinding; got != want {
			t.Errorf("the successor has binding %d, want %d", got, want)
		}
	}
}
