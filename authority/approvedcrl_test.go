package authority_test

import (
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestApprovedImportAcceptsOnlyItsCRL(t *testing.T) {
	f, key := build(t), pkitest.Key(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	approvers, now := f.governed(lifecycle.ApproveIssuers), time.UnixMilli(int64(f.service.Now()))
	ca := pkitest.Template("Old CA", time.Hour)
	ca.NotBefore, ca.NotAfter = now.Add(-time.Hour), now.Add(time.Hour)
	ca.IsCA, ca.BasicConstraintsValid, ca.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	check(err)
	ca, err = x509.ParseCertificate(der)
	check(err)
	newCRL := func(serial int64) *pki.ExistingCRL {
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: ca.NotAfter,
			RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(serial), RevocationTime: now}}}, ca, key)
		check(err)
		list, err := pki.ReadExistingCRL("test", der, ca, now)
		check(err)
		return list
	}
	approved, other := newCRL(2), newCRL(3)
	r, err := f.service.CreateIssuer(ctx, as("admin"), authority.IssuerSpec{CRL: &approved.Info, Key: authority.KeySpec{Name: "old", Owner: "pki", Reason: "test",
		Sharing: &authority.SharingSpec{Object: "pkcs11:id=%07", PublicKey: ca.RawSubjectPublicKeyInfo, Chain: [][]byte{der}}}})
	check(err)
	check(f.approve(approvers, "ben", r.Outcome.Proposal))
	transfer, shared := f.ledger.View().TransfersOf("old")[0], f.ledger.View().Version("old", 1).Shared
	f.ledger.Must(t, &command.BindInstance{Key: "old", Version: 1, Node: transfer.Node, CKAID: transfer.CKAID, SPKI: shared.SPKI, KID: shared.KID, Driver: "soft"})

	head, tail := &authority.CRLPart{Data: approved.DER[:9]}, &authority.CRLPart{Offset: 9, Data: approved.DER[9:], Last: true}
	for i, step := range []struct {
		crl     *pki.ExistingCRL
		entries []lifecycle.CRLEntry
		part    *authority.CRLPart
		wantErr string
	}{
		{other, other.Entries, nil, "first import the approved CRL"},
		{approved, approved.Entries, nil, "must verify"},
		{approved, nil, &authority.CRLPart{Data: other.DER, Last: true}, "not the approved CRL"},
		{approved, nil, tail, "only 0 bytes"},
		{approved, nil, head, ""},
		{approved, nil, tail, ""},
		{approved, nil, tail, ""},
		{approved, other.Entries, nil, "differ from the approved CRL"},
		{approved, approved.Entries, nil, ""},
		{other, other.Entries, nil, ""}, // a later CRL only adds revocations
	} {
		_, err := f.service.ImportCRLWithPart(ctx, as("admin"), &command.ImportCRL{Issuer: "old", CRL: step.crl.Info, Entries: step.entries}, step.part)
		if (err == nil) != (step.wantErr == "") || err != nil && !strings.Contains(err.Error(), step.wantErr) {
			t.Fatalf("step %d: got %v, want %q", i, err, step.wantErr)
		}
	}
}
