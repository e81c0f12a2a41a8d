package issuing_test

import (
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func externalHierarchy(t *testing.T) (root, sub *pkitest.CA) {
	root = externalCA(t, nil, "Old root", nil)
	return root, externalCA(t, root, "Old issuing", func(c *x509.Certificate) {
		c.SerialNumber, c.MaxPathLenZero, c.NotAfter = big.NewInt(2), true, c.NotAfter.Add(-48*time.Hour)
	})
}

func TestRenewedImportStaysBelowItsRoot(t *testing.T) {
	c := newCluster(t)
	root, sub := externalHierarchy(t)
	c.importCA("root", root, nil)
	c.importCA("sub", sub, nil)
	before, renewed := c.issue(c.live(), "sub"), *sub.Cert
	renewed.SerialNumber, renewed.NotAfter = big.NewInt(3), root.Cert.NotAfter
	must(c.ImportCACert(t.Context(), c.as("ada"), "sub", [][]byte{must(x509.CreateCertificate(rand.Reader, &renewed, root.Cert, sub.Key.Public(), root.Key))}))
	after := c.issue(c.live(), "sub")
	c.verify(after, "root", accepted)
	c.log.Must(t, &command.Revoke{Key: "sub", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(before, "root", revoked)
	c.verify(after, "root", revoked)
}

func TestRootImportedAfterItsIntermediate(t *testing.T) {
	c := newCluster(t)
	root, sub := externalHierarchy(t)
	c.importCA("sub", sub, nil)
	c.importCA("root", root, nil)
	c.verify(c.issue(c.live(), "sub"), "root", accepted)
	must(c.revoke("ada", lifecycle.Superseded, sub.Cert))
	_, err := c.tryIssue(c.live(), "sub", "web.corp.test", pkitest.Key(t))
	wantError(t, err, "on the CRL")
}

func TestRootWithAnotherKeyIsNotLinked(t *testing.T) {
	c := newCluster(t)
	_, sub := externalHierarchy(t)
	c.importCA("sub", sub, nil)
	c.importCA("namesake", externalCA(t, nil, "Old root", nil), nil)
	if kid := c.ca("sub").ParentKID; kid != "" {
		t.Errorf("linked to %s by name alone", kid)
	}
}

func TestUnfinishedImportReservesItsSubject(t *testing.T) {
	c := newCluster(t)
	must(c.CreateIssuer(t.Context(), c.as("ada"), importSpec("first", externalCA(t, nil, "Old", nil), nil)))
	second := importSpec("second", externalCA(t, nil, "Old", nil), nil)
	_, err := c.CreateIssuer(t.Context(), c.as("ada"), second)
	wantError(t, err, "same subject")
	c.log.Must(t, &command.Revoke{Key: "first", Reason: lifecycle.CessationOfOperation})
	if _, err := c.CreateIssuer(t.Context(), c.as("ada"), second); err != nil {
		t.Errorf("after the first import was revoked: %v", err)
	}
}

func TestCompromiseAfterNewestCACertificateWasRevoked(t *testing.T) {
	for _, reason := range []lifecycle.Reason{lifecycle.Superseded, lifecycle.CertificateHold} {
		c := newRollover(t, 1)
		before := c.issue(c.live(), "corp")
		must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new"))
		c.run(2)
		must(c.revoke("ada", reason, c.issue(c.live(), "corp")[1]))
		c.log.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise})
		c.run(3)
		c.verify(before, "old", revoked)
	}
}

func TestLostCAIsNotRevokedDuringItsRecovery(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 1)
	c.createIssuer("corp", "root", lifecycle.Shared, 0)
	for _, m := range c.nodes {
		c.log.Must(t, &command.Revoke{Key: "corp", Node: m.id, Reason: lifecycle.CessationOfOperation, KeepShared: true}) // as node reprovision does
	}
	c.log.Must(t, &command.ShareKey{Key: "corp", Version: 1, Instance: command.Intent{Node: c.live().id, CKAID: ledgertest.CKAID("copy")}})
	c.log.Pass(t, 4*24*time.Hour)
	if c.run(1); c.ca("corp").Revocation != nil {
		t.Error("revoked while its key was being restored")
	}
	c.log.Must(t, &command.CloseTransfer{TransferRef: command.RefOf(c.View().Transfers()[0]), Reason: "cancelled"})
	if c.run(1); c.ca("corp").Revocation == nil {
		t.Error("not revoked after the transfer was cancelled")
	}
}

// A node uses one responder key for all issuers.
func TestTenantCannotBlockResponderKey(t *testing.T) {
	c := newCluster(t)
	c.addAdmin("tenant", "team")
	c.createIssuer("other", "", lifecycle.Shared, 1)
	c.importCA("team", externalCA(t, nil, "Team", nil), nil)
	responders := c.View().Responders(c.ca("team").KID)
	_, err := c.RevokeCertificates(t.Context(), c.as("tenant"), "team", []command.RevokeItem{{Serial: responders[0].Serial, Reason: lifecycle.KeyCompromise}})
	wantError(t, err, "role on all keys")
	must(c.ImportCRL(t.Context(), c.as("tenant"), &command.ImportCRL{Issuer: "team", CRL: lifecycle.ImportedCRL{SHA256: make([]byte, 32), ThisUpdate: c.Now(), Entries: 1},
		Entries: []lifecycle.CRLEntry{{Serial: lifecycle.NewRawSerial(responders[1].Serial[:]), At: c.Now(), Reason: lifecycle.KeyCompromise}}}))
	if n := len(c.View().Responders(c.ca("other").KID)); n != len(responders) {
		t.Errorf("another issuer has %d of %d responders left", n, len(responders))
	}
}

func TestExpiryAboveImportedCAIsReported(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(48 * time.Hour) })
	c.importCA("sub", externalCA(t, root, "Old issuing", nil), nil)
	problems := health.Cluster{View: c.View(), Now: c.Now().Add(3 * lifecycle.Day)}.KeyProblems(c.View().Key("sub"))
	if len(problems) != 1 || problems[0].Code != health.ImportedCertExpiring || !problems[0].Critical {
		t.Errorf("problems after the root expired: %+v", problems)
	}
}

func TestRevokingKeyWarnsAboutImportedCertificate(t *testing.T) {
	c, key := newCluster(t), pkitest.Key(t)
	spec := keySpec("code", &authority.SharingSpec{PublicKey: spkiOf(key), Chain: [][]byte{externalLeaf(externalCA(t, nil, "Vendor", nil), 7, key).Raw}})
	spec.Purpose = "code"
	must(c.CreateKey(t.Context(), c.as("ada"), spec))
	c.activate("code", key)
	r := must(c.Revoke(t.Context(), c.as("ada"), authority.RevokeSpec{Key: "code", Reason: "keyCompromise"}))
	if !slices.ContainsFunc(r.Warnings, func(w string) bool { return strings.Contains(w, "serial 07") }) {
		t.Errorf("warnings: %q", r.Warnings)
	}
}
