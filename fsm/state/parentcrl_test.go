package state_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// outsideCA is a CA that the cluster does not operate. All have the same name and key identifier.
type outsideCA struct {
	*pki
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

func (p *pki) outsideCA() *outsideCA {
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		p.Fatal(err)
	}
	ca := &outsideCA{pki: p, key: key}
	ca.cert = ca.sign("Offline Root", 1, key)
	return ca
}

func (o *outsideCA) sign(name string, serial int64, key *ecdsa.PrivateKey) *x509.Certificate {
	now := time.UnixMilli(int64(o.now()))
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, NotBefore: now, NotAfter: now.Add(time.Duration(1000+serial) * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, SubjectKeyId: []byte(name)}
	parent := o.cert
	if parent == nil {
		parent = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), o.key)
	if err != nil {
		o.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		o.Fatal(err)
	}
	return cert
}

// certify returns the import of a certificate for an external issuer, which it creates if necessary.
func (o *outsideCA) certify(name lifecycle.KeyID, serial int64) *command.BindCACert {
	if o.l.View().Issuer(name) == nil {
		o.ok(newIssuer(name, lifecycle.ExternalIssuer, "", o.nodes[0]))
		o.use(name, 1, o.nodes[0])
	}
	// The fixture's public keys are not real ones, so they replace the key in a real certificate.
	cert := o.sign(string(name), serial, o.key)
	var tbs asn1.RawValue
	if _, err := asn1.Unmarshal(cert.RawTBSCertificate, &tbs); err != nil {
		o.Fatal(err)
	}
	signed := asn1Value(o, asn1.TagSequence, bytes.Replace(tbs.Bytes, cert.RawSubjectPublicKeyInfo, o.l.View().Instance(name, 1, o.nodes[0]).SPKI, 1))
	digest := sha256.Sum256(signed)
	signature, err := ecdsa.SignASN1(rand.Reader, o.key, digest[:])
	if err != nil {
		o.Fatal(err)
	}
	whole := asn1Value(o, asn1.TagSequence, slices.Concat(signed, asn1Value(o, asn1.TagSequence, nil), asn1Value(o, asn1.TagBitString, append([]byte{0}, signature...))))
	return &command.BindCACert{Issuer: name, Version: 1, Node: o.nodes[0], DER: whole, Subject: string(name), Above: [][]byte{o.cert.Raw}}
}

func asn1Value(t testing.TB, tag int, content []byte) []byte {
	b, err := asn1.Marshal(asn1.RawValue{Tag: tag, IsCompound: tag == asn1.TagSequence, Bytes: content})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (o *outsideCA) crl(issuer lifecycle.KeyID, number int64, reason lifecycle.Reason, serials ...int64) *command.ImportParentCRL {
	now := time.UnixMilli(int64(o.now()))
	list := &x509.RevocationList{Number: big.NewInt(number), ThisUpdate: now, NextUpdate: now.Add(time.Hour)}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: big.NewInt(s), RevocationTime: now, ReasonCode: reason.Code()})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, o.cert, o.key)
	if err != nil {
		o.Fatal(err)
	}
	return &command.ImportParentCRL{Issuer: issuer, CRL: der}
}

func (p *pki) wantCARevoked(issuer lifecycle.KeyID, want lifecycle.Reason) {
	p.Helper()
	var got lifecycle.Reason
	if r := p.l.View().CACert(issuer, 1, p.nodes[0]).Revocation; r != nil {
		got = r.Reason
	}
	if got != want {
		p.Errorf("%s: revocation reason = %q, want %q", issuer, got, want)
	}
}

func TestParentCRLOnlyMovesForward(t *testing.T) {
	p := newPKI(t)
	parent, impostor := p.outsideCA(), p.outsideCA()
	p.ok(parent.certify("one", 10))
	p.ok(parent.certify("two", 11))
	p.ok(impostor.certify("other", 10))

	p.no(state.IssuerNotFound, parent.crl("missing", 1, ""))
	p.no(state.Invalid, parent.crl(corp, 1, ""))
	p.no(state.Invalid, impostor.crl("one", 1, ""))
	p.no(state.Invalid, &command.ImportParentCRL{Issuer: "one", CRL: parent.cert.Raw})

	p.ok(impostor.crl("other", 1000, lifecycle.CACompromise, 10, 11))
	p.wantCARevoked("other", lifecycle.CACompromise)
	p.wantCARevoked("one", "")

	second := parent.crl("one", 2, "")
	first := p.ok(second)
	p.ok(second)
	rows := p.l.View().CRLsAbove(p.l.View().CACert("two", 1, p.nodes[0]))
	if len(rows) != 1 || rows[0].Rev != first.Index || !bytes.Equal(rows[0].DER, second.CRL) || !bytes.Equal(rows[0].KeyID, parent.cert.SubjectKeyId) {
		t.Errorf("CRLs above the other issuer: %+v", rows)
	}
	p.no(state.Invalid, parent.crl("two", 1, ""))
	p.no(state.Invalid, parent.crl("two", 2, lifecycle.Superseded, 99))

	o := p.ok(parent.crl("one", 3, lifecycle.Superseded, 11))
	p.wantCARevoked("one", "")
	p.wantCARevoked("two", lifecycle.Superseded)
	if f := p.l.View().Fence(o.Index); f == nil || f.Key != "two" {
		t.Error("the revocation opened no fence")
	}
	p.no(state.Invalid, parent.crl("one", 4, ""))
	p.ok(parent.crl("one", 4, lifecycle.CACompromise, 11))
	p.wantCARevoked("two", lifecycle.CACompromise)
}

func TestParentCRLHoldsAndLaterCertificates(t *testing.T) {
	p := newPKI(t)
	parent := p.outsideCA()
	p.ok(parent.certify("one", 10))
	p.ok(parent.crl("one", 1, lifecycle.CertificateHold, 10))
	p.wantCARevoked("one", lifecycle.CertificateHold)
	p.ok(parent.crl("one", 2, lifecycle.Superseded, 11, 12))
	p.wantCARevoked("one", "")

	p.no(state.CertificateRevoked, parent.certify("one", 11))
	withoutChain := parent.certify("two", 12)
	withoutChain.Above = nil
	p.ok(withoutChain)
	p.wantCARevoked("two", lifecycle.Superseded)
}

func TestParentCRLIsReapplied(t *testing.T) {
	lost, restored := newPKI(t), newPKI(t)
	parent := lost.outsideCA()
	cert := parent.certify("one", 10)
	lost.ok(cert)
	before := lost.l.View().Position().Index
	lost.ok(parent.crl("one", 1, lifecycle.PrivilegeWithdrawn, 10))
	reapply := new(command.ReapplyWithdrawals)
	if err := lost.l.View().Withdrawals(before, func(_ uint64, w *lifecycle.Withdrawal) bool {
		reapply.Records = append(reapply.Records, *w)
		return true
	}); err != nil {
		t.Fatal(err)
	}
	if g := restored.ok(reapply).Groups[0]; !g.NeedsReview() {
		t.Errorf("without the CA certificate: %+v, want a review", g)
	}
	parent.pki = restored
	restored.ok(parent.certify("one", 10))
	if g := restored.ok(reapply).Groups[0]; g.Code != state.OK || len(restored.l.View().ParentCRLs()) != 1 {
		t.Errorf("reapply: %+v", g)
	}
	restored.wantCARevoked("one", lifecycle.PrivilegeWithdrawn)
}

func TestUnsignedParentCRLEndsNoHold(t *testing.T) {
	p := newPKI(t)
	parent := p.outsideCA()
	p.ok(parent.certify("one", 10))
	p.ok(parent.crl("one", 1, lifecycle.CertificateHold, 11))
	p.l.RequireSignatures(t)
	g := p.forged(lifecycle.Withdrawal{Kind: lifecycle.ParentCRLImported, Key: "one", CRL: parent.crl("one", 2, lifecycle.Superseded, 10).CRL})
	if served := p.l.View().ParentCRLs()[0].Number; served != 1 || !g.NeedsReview() {
		t.Errorf("got CRL %d and %+v, want CRL 1 and a review", served, g)
	}
	p.wantCARevoked("one", lifecycle.Superseded)

	g = p.forged(lifecycle.Withdrawal{Kind: lifecycle.ParentCRLImported, Key: "one", CRL: parent.crl("one", 3, lifecycle.CertificateHold, 11).CRL})
	if served := p.l.View().ParentCRLs()[0].Number; served != 1 || !g.NeedsReview() {
		t.Errorf("without the pending revocation: got CRL %d and %+v, want CRL 1 and a review", served, g)
	}

	g = p.forged(lifecycle.Withdrawal{Kind: lifecycle.ParentCRLImported, Key: "one", CRL: parent.crl("one", 3, lifecycle.Superseded, 10, 11).CRL})
	if served := p.l.View().ParentCRLs()[0].Number; served != 3 || g.NeedsReview() {
		t.Errorf("got CRL %d and %+v, want CRL 3", served, g)
	}
}

func TestAnotherParentsCRLEndsNoHold(t *testing.T) {
	p := newPKI(t)
	parent, other := p.outsideCA(), p.outsideCA()
	p.ok(parent.certify("one", 10))
	p.ok(other.certify("two", 20))
	stored := parent.crl("one", 1, lifecycle.CertificateHold, 11)
	p.ok(stored)
	p.l.RequireSignatures(t)
	p.forged(lifecycle.Withdrawal{Kind: lifecycle.ParentCRLImported, Key: "one", CRL: parent.crl("one", 2, lifecycle.CertificateHold, 10).CRL})
	p.fixture.signed(other.crl("two", 1, ""))
	p.fixture.signed(stored)
	p.wantCARevoked("one", lifecycle.CertificateHold)
	p.fixture.signed(parent.crl("one", 3, ""))
	p.wantCARevoked("one", "")
}
