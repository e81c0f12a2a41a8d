package webhook_test

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// buildPKI returns a cluster whose CAs expire within two days.
func buildPKI(t *testing.T) (*fixture, *pkitest.PKI) {
	f, p := build(t), pkitest.NewPKI(t, 1)
	f.l = p.Ledger
	return f, p
}

var crlHash = make([]byte, sha256.Size)

// adoptCA creates the issuer legacy, which the team pki owns, below an offline root.
func (f *fixture) adoptCA() *pkitest.CA {
	f.Helper()
	ca := pkitest.Root(f.T, "offline root").Issuing(f.T, "legacy CA")
	spki := ca.Cert.RawSubjectPublicKeyInfo
	in := command.Intent{Node: f.l.NodeID(), CKAID: ledgertest.CKAID("legacy")}
	key := command.CreateKey{Name: "legacy", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "pki", Reason: "tests",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: []command.Intent{in},
		Sharing: &command.Sharing{Provenance: lifecycle.Adopted, Object: "pkcs11:id=%02", SPKI: spki, KID: ca.KID, Chain: [][]byte{ca.Cert.Raw, ca.Parent.Cert.Raw}}}
	key.Policy.RotateEvery = 0
	f.l.Must(f.T, &command.CreateIssuer{Key: key, Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "legacy CA"),
		Imported: &lifecycle.ImportedCA{Subject: "legacy CA"}})
	f.l.Must(f.T, &command.BindInstance{Key: key.Name, Version: 1, Node: in.Node, CKAID: in.CKAID, SPKI: spki, KID: ca.KID, Driver: "soft"})
	f.l.Must(f.T, &command.ImportCRL{Issuer: key.Name, CRL: lifecycle.ImportedCRL{SHA256: crlHash, ThisUpdate: f.l.Clock().At()}})
	f.l.Must(f.T, &command.ActivateVersion{Key: key.Name, Version: 1})
	return ca
}

func (f *fixture) importCertificates(ders ...[]byte) {
	f.Helper()
	f.l.Must(f.T, &command.AuthorizeImport{Issuer: "legacy", Batches: []command.ImportBatch{command.NewImportBatch(ders)}})
	f.l.Must(f.T, &command.ImportCertificates{Issuer: "legacy", CRLSHA256: crlHash, Certificates: ders})
}

// late gives a certificate an hour of a lifetime of 30 days.
func (f *fixture) late(c *x509.Certificate) {
	now := f.l.Clock().Now()
	c.NotBefore, c.NotAfter = now.AddDate(0, 0, -30), now.Add(time.Hour)
}

// wantMessage checks the first message with a title.
func (f *fixture) wantMessage(s *slack, title string, parts ...string) {
	f.Helper()
	got := f.await(s, title)
	for _, part := range parts {
		if !strings.Contains(got, part) {
			f.Errorf("the message lacks %q:\n%s", part, got)
		}
	}
}

func TestTokenReminder(t *testing.T) {
	f, s := build(t), newSlack(t)
	hook := s.hook("chat", "reminder.token")
	hook.Owners = []string{ledgertest.Admin}
	f.hooks(hook)
	f.l.Must(t, &command.AddToken{ID: "token-0000", Principal: ledgertest.Admin, Hash: crlHash, ExpiresAt: f.l.Clock().At().Add(10 * lifecycle.Day)})
	f.l.Pass(t, 8*24*time.Hour)
	f.events(1, 1) // a new token
	f.start()
	f.wantMessage(s, "API tokens to renew", "renew: 1\n", "admin (token-0000)\nOwner: admin\nDeadline: 2026-01-12", "Next: chancery token create admin")
}

func TestCAReminders(t *testing.T) {
	f, _ := buildPKI(t)
	root, now := f.adoptCA().Parent, f.l.Clock().Now()
	crl, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: now.Add(time.Hour)}, root.Cert, root.Key)
	if err != nil {
		t.Fatal(err)
	}
	f.l.Must(t, &command.ImportParentCRL{Issuer: "legacy", CRL: crl})
	s := newSlack(t)
	hook := s.hook("chat", "reminder")
	hook.Owners = []string{"pki"}
	f.hooks(hook)
	f.start()
	f.wantMessage(s, "Roots to renew", "renew: 1\n\nlegacy (CN=offline root)\nOwner: pki\n")
	f.wantMessage(s, "CA certificates to renew", "renew: 1\n\nlegacy (", "Next: chancery ceremony request")
	f.wantMessage(s, "CRLs to import", "import: 1\n\nlegacy (CN=offline root)", "Next: chancery ceremony request")
}

func TestUnreadableListIsMarkedIncomplete(t *testing.T) {
	f, _ := buildPKI(t)
	der := f.adoptCA().Issue(t, "old.test", f.late).Cert.Raw
	f.importCertificates(bytes.ReplaceAll(der, []byte("old.test"), []byte("\xffld.test"))) // Apply does not parse names
	s := newSlack(t)
	f.hooks(s.hook("chat", "reminder.certificate", "cluster"))
	f.start()
	f.wantMessage(s, "Certificates to renew", "renew: 0\nWarning: the list is incomplete", "chancery report renewals")
	f.fullPass(s)
	if got := s.with("incomplete"); len(got) != 1 {
		t.Errorf("got %d messages, want 1", len(got))
	}
}

func TestReminderWarnsOfUnstoredCertificates(t *testing.T) {
	f, p := buildPKI(t)
	f.l.Must(t, &command.ReserveUnstored{Node: p.Nodes[0], KID: p.Corp[0].KID, Until: f.l.Clock().At().Add(lifecycle.Hour)})
	s := newSlack(t)
	f.hooks(s.hook("chat", "reminder.certificate", "cluster"))
	f.start()
	f.fullPass(s)          // the warning alone causes no message
	p.Issue(0, "web.test") // it is not late
	f.importCertificates(f.adoptCA().Issue(t, "old.test", f.late).Cert.Raw)
	f.wantMessage(s, "Certificates to renew", "renew: 1\nWarning: certificates from profiles with store = false")
}

func TestReminderWarnsOfLostRecords(t *testing.T) {
	f, p := buildPKI(t)
	p.Issue(0, "web.test")
	f.importCertificates(f.adoptCA().Issue(t, "old.test", f.late).Cert.Raw)
	f.l.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: f.l.View().Position().Index})
	s := newSlack(t)
	f.hooks(s.hook("chat", "reminder.certificate"))
	f.start()
	f.wantMessage(s, "Certificates to renew", "Warning: certificates whose records were lost", "ssh revoke FILE")
}

func TestImportedCertificateReminder(t *testing.T) {
	f, p := buildPKI(t)
	ca := f.adoptCA()
	f.importCertificates(ca.Issue(t, "due.test", f.late).Cert.Raw, ca.Issue(t, "renewed.test", f.late).Cert.Raw)
	p.Issue(0, "renewed.test")
	s := newSlack(t)
	hook := s.hook("chat", "reminder.certificate")
	hook.Notice = 2 * lifecycle.Hour
	f.hooks(hook)
	f.start()
	f.wantMessage(s, "Certificates to renew", "renew: 1\n", "for due.test\nOwner: pki\n")
}
