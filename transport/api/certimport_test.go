package api

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// importFixture is a cluster with the imported CA "old".
type importFixture struct {
	*pkiCluster
	tb   *testing.T
	name string
	ca   *pkitest.CA
	kid  string
	crl  wire.ImportedCRL
}

func newImportFixture(t *testing.T) *importFixture {
	c := newPKICluster(t)
	return importCA(t, c, "old", pkitest.Key(t))
}

func importCA(t *testing.T, c *pkiCluster, name string, key crypto.Signer) *importFixture {
	f := &importFixture{pkiCluster: c, tb: t, name: name}
	template := pkitest.Template(name+" CA", 1000*time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	f.ca = &pkitest.CA{Key: key, Cert: template}
	f.ca.Cert = f.sign(template, f.ca.Key)
	return f.adopt()
}

// adopt creates the issuer for f.ca.
func (f *importFixture) adopt() *importFixture {
	t, name := f.tb, f.name
	var chain [][]byte
	for ca := f.ca; ca != nil; ca = ca.Parent {
		chain = append(chain, ca.Cert.Raw)
	}
	get[wire.Operation](t, f.ask("admin", "POST", wire.PathIssuers, wire.CreateIssuer{Name: name, Owner: "pki", Reason: "test", NoCRL: true,
		Sharing: &wire.Sharing{Nodes: []string{"n1"}, Object: "pkcs11:object=" + name, PublicKey: f.ca.Cert.RawSubjectPublicKeyInfo, Chain: chain}}))
	id := lifecycle.KeyID(name)
	transfer, shared := f.ledger.View().TransfersOf(id)[0], f.ledger.View().Version(id, 1).Shared
	f.ledger.Must(t, &command.BindInstance{Key: id, Version: 1, Node: transfer.Node, CKAID: transfer.CKAID, SPKI: shared.SPKI, KID: shared.KID, Driver: "soft"})
	f.ledger.Must(t, &command.ActivateVersion{Key: id, Version: 1})
	f.kid, f.crl = shared.KID, wire.ImportedCRL{SHA256: make([]byte, 32), ThisUpdate: wire.AsTime(f.clock.Now())}
	return f
}

func (f *importFixture) sign(template *x509.Certificate, key crypto.Signer) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, template, f.ca.Cert, key.Public(), f.ca.Key)
	if err != nil {
		f.tb.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		f.tb.Fatal(err)
	}
	return cert
}

// leaf issues a certificate outside the cluster. Serial 0 selects the cluster's own format.
func (f *importFixture) leaf(serial int64, key crypto.Signer, ttl time.Duration) []byte {
	template := pkitest.Template(fmt.Sprintf("host%d.test", serial), ttl)
	template.NotBefore, template.NotAfter = f.clock.Now().Add(-48*time.Hour), f.clock.Now().Add(ttl)
	if serial != 0 {
		template.SerialNumber = big.NewInt(serial)
	}
	return f.sign(template, key).Raw
}

func (f *importFixture) authorize(ders ...[]byte) reply {
	batches := []wire.ImportBatch{wire.ImportBatch(command.NewImportBatch(ders))}
	return f.ask("admin", "POST", wire.Path(wire.PathAuthorizeImport, f.name), wire.AuthorizeImport{Batches: batches})
}

func (f *importFixture) uploadCRL(offset uint64, entries ...wire.CRLEntry) {
	get[wire.Operation](f.tb, f.ask("admin", "POST", wire.Path(wire.PathImportCRL, f.name), wire.ImportCRL{CRL: f.crl, Offset: offset, Entries: entries}))
}

func (f *importFixture) upload(ders ...[]byte) reply {
	return f.ask("admin", "POST", wire.Path(wire.PathImportCertificates, f.name), wire.ImportCertificates{CRLSHA256: f.crl.SHA256, Certificates: ders})
}

func (f *importFixture) importAll(ders ...[]byte) wire.ImportCounts {
	f.tb.Helper()
	get[wire.Operation](f.tb, f.authorize(ders...))
	f.uploadCRL(0)
	return *get[wire.Operation](f.tb, f.upload(ders...)).Import
}

func (f *importFixture) revokeSerial(serial string, reason lifecycle.Reason) wire.Operation {
	f.tb.Helper()
	return get[wire.Operation](f.tb, f.ask("admin", "POST", wire.Path(wire.PathRevokeCertificate, serial), wire.RevokeCertificate{Reason: reason}))
}

func (f *importFixture) wantStatus(serial lifecycle.RawSerial, want publish.Answer) {
	f.tb.Helper()
	got, err := publish.CertificateStatusByIssuer(f.ledger.View(), sha256.Sum256(f.ca.Cert.RawSubject), serial, instantOf(f.clock.Now()), true)
	if err != nil || got.Answer != want {
		f.tb.Errorf("certificate %s is %s (%v), want %s", serial, got.Answer, err, want)
	}
}

func TestImportNeedsAuthorizationAndWholeCRL(t *testing.T) {
	f := newImportFixture(t)
	batch := [][]byte{f.leaf(2, pkitest.Key(t), time.Hour), f.leaf(3, pkitest.Key(t), time.Hour), f.leaf(4, pkitest.Key(t), -time.Hour)}
	f.uploadCRL(0)
	_ = refused(t, f.upload(batch...), wire.Invalid)
	get[wire.Operation](t, f.authorize(batch...))
	_ = refused(t, f.authorize(batch...), wire.AlreadyExists)
	_ = refused(t, f.upload(batch[0]), wire.Invalid)

	f.crl.SHA256[0], f.crl.Entries = 1, 2
	_ = refused(t, f.upload(batch...), wire.Invalid)
	f.uploadCRL(0, wire.CRLEntry{Serial: "09", RevokedAt: 1000, Reason: lifecycle.Superseded})
	_ = refused(t, f.upload(batch...), wire.Invalid)
	f.wantStatus("03", publish.Unknown)
	f.uploadCRL(1, wire.CRLEntry{Serial: "03", RevokedAt: 2000, Reason: lifecycle.AffiliationChanged})
	if got := *get[wire.Operation](t, f.upload(batch...)).Import; got != (wire.ImportCounts{Imported: 2, Expired: 1}) {
		t.Errorf("first upload: %+v", got)
	}
	f.wantStatus("02", publish.Good)
	f.wantStatus("03", publish.Revoked)
	f.wantStatus("04", publish.Unknown)
	shown := get[wire.Certificate](t, f.ask("admin", "GET", wire.Path(wire.PathCertificate, "3"), nil))
	if r := shown.Revocation; !shown.Imported || shown.PEM != pemOf(batch[1]) || r == nil || r.At != 2000 || r.Reason != lifecycle.AffiliationChanged {
		t.Errorf("the revoked certificate: %+v", shown)
	}

	f.revokeSerial("02", lifecycle.Superseded)
	if got := *get[wire.Operation](t, f.upload(batch...)).Import; got != (wire.ImportCounts{AlreadyKnown: 2, Expired: 1}) {
		t.Errorf("second upload: %+v", got)
	}
	f.wantStatus("02", publish.Revoked)
}

func TestImportRejectsOtherCertificates(t *testing.T) {
	f := newImportFixture(t)
	f.uploadCRL(0)
	valid := f.leaf(2, pkitest.Key(t), time.Hour)
	for _, other := range [][]byte{pkitest.Root(t, "old CA").Issue(t, "a.test", nil).Cert.Raw, f.ca.Cert.Raw, {0x30, 0}} {
		get[wire.Operation](t, f.authorize(valid, other))
		_ = refused(t, f.upload(valid, other), wire.Invalid)
	}
	f.wantStatus("02", publish.Unknown)
}

func TestImportedSerialInTheClustersFormat(t *testing.T) {
	f, key := newImportFixture(t), pkitest.Key(t)
	der := f.leaf(0, key, time.Hour)
	f.importAll(der)
	serial := get[wire.List[wire.Certificate]](t, f.ask("admin", "GET", wire.PathCertificates+"?issuer=old", nil)).Items[0].Serial
	f.wantStatus(lifecycle.RawSerial(serial), publish.Good)
	f.revokeSerial(serial, lifecycle.Superseded)
	f.wantStatus(lifecycle.RawSerial(serial), publish.Revoked)
}

func TestKeyCompromiseCoversImportedCertificates(t *testing.T) {
	f, key := newImportFixture(t), pkitest.Key(t)
	f.importAll(f.leaf(2, key, time.Hour), f.leaf(3, key, time.Hour), f.leaf(4, pkitest.Key(t), time.Hour))
	if got := f.revokeSerial("02", lifecycle.KeyCompromise).Revoked[0].AlsoRevoked; !slices.Equal(got, []string{"03"}) {
		t.Errorf("also revoked: %v", got)
	}
	f.wantStatus("03", publish.Revoked)
	f.wantStatus("04", publish.Good)
	if got := f.importAll(f.leaf(5, key, time.Hour)); got != (wire.ImportCounts{KeyCompromised: 1}) {
		t.Errorf("a later import: %+v", got)
	}
	f.wantStatus("05", publish.Unknown)
	if tally := f.ledger.View().CertTally(f.kid); tally.OnCRL != 2 || tally.Revoked != 2 {
		t.Errorf("counts: %+v", tally)
	}
}

// Anyone with an imported CA can sign certificates for the public key of another tenant.
func TestOtherCACannotUseUpKeyCompromiseLimit(t *testing.T) {
	f, key := newImportFixture(t), pkitest.Key(t)
	other := importCA(t, f.pkiCluster, "other", pkitest.Key(t))
	rawKID := func(f *importFixture) string {
		raw, err := base64.RawURLEncoding.DecodeString(f.kid)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	if rawKID(f) < rawKID(other) { // the index of public keys lists the other CA first
		f, other = other, f
	}
	for batch := range int64(4) {
		var ders [][]byte
		for i := range int64(command.MaxImportBatchItems) {
			ders = append(ders, other.leaf(1000*(batch+1)+i, key, time.Hour))
		}
		other.importAll(ders...)
	}
	f.importAll(f.leaf(2, key, time.Hour), f.leaf(3, key, time.Hour))
	if got := f.revokeSerial("02", lifecycle.KeyCompromise).Revoked[0].AlsoRevoked; !slices.Contains(got, "03") {
		t.Errorf("the %d certificates that were also revoked do not include 03", len(got))
	}
	f.wantStatus("03", publish.Revoked)
}

// A restored backup can predate the import of a CA, so that its revocations cannot be reapplied. The
// old CA's CRL does not list those that were made in the cluster.
func TestImportSkipsCertificatesRevokedBeforeRestore(t *testing.T) {
	c, caKey := newPKICluster(t), pkitest.Key(t)
	c.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	spki, err := x509.MarshalPKIXPublicKey(caKey.Public())
	if err != nil {
		t.Fatal(err)
	}
	kid, err := publish.Thumbprint(spki)
	if err != nil {
		t.Fatal(err)
	}
	lost := func(serial lifecycle.RawSerial, reason lifecycle.Reason) lifecycle.Withdrawal {
		return lifecycle.Withdrawal{Kind: lifecycle.CertificateRevoked, Key: "old", At: instantOf(c.clock.Now()), Reason: reason,
			Certificate: &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{KID: kid, Serial: serial}}}
	}
	c.ledger.Must(t, &command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{lost("02", lifecycle.Superseded), lost("03", lifecycle.CertificateHold)}})

	f, key := importCA(t, c, "old", caKey), pkitest.Key(t)
	batch := [][]byte{f.leaf(2, key, time.Hour), f.leaf(3, key, time.Hour), f.leaf(4, key, time.Hour)}
	if got := f.importAll(batch...); got != (wire.ImportCounts{Imported: 1, RevocationLost: 2}) {
		t.Errorf("first upload: %+v", got)
	}
	f.wantStatus("02", publish.Unknown)
	f.wantStatus("03", publish.Unknown)
	f.wantStatus("04", publish.Good)

	get[wire.Operation](t, f.ask("admin", "POST", wire.PathRevokeCertificates,
		wire.RevokeCertificates{Certificates: []string{pemOf(batch[0]), pemOf(batch[1])}, Reason: lifecycle.CertificateHold}))
	if got := *get[wire.Operation](t, f.upload(batch...)).Import; got != (wire.ImportCounts{Imported: 1, AlreadyKnown: 1, RevocationLost: 1}) {
		t.Errorf("a hold must replace only the lost hold: %+v", got)
	}
}

func TestListPagesThroughImportedCertificates(t *testing.T) {
	f, key := newImportFixture(t), pkitest.Key(t)
	var ders [][]byte
	for serial := range int64(250) {
		ders = append(ders, f.leaf(serial+1, key, time.Hour))
	}
	f.importAll(ders...)
	f.revokeSerial("80", lifecycle.CertificateHold)
	for query, want := range map[string]int{"limit=7": 250, "limit=100&issuer=old": 250, "state=good": 249, "state=on_hold": 1,
		"subject=HOST12*": 11, "issuer=corp": 0, "principal=admin": 0, "state=late": 0, "state=expired": 0} {
		seen, count := map[string]bool{}, 0
		for cursor, more := "", true; more; {
			page := get[wire.List[wire.Certificate]](t, f.ask("admin", "GET", wire.PathCertificates+"?"+query+cursor, nil))
			for _, c := range page.Items {
				if c.Imported {
					seen[c.Serial] = true
					count++
				}
			}
			cursor, more = "&cursor="+string(page.Next), page.Next != ""
		}
		if count != want || len(seen) != want {
			t.Errorf("%s: %d imported certificates, %d distinct, want %d", query, count, len(seen), want)
		}
	}
	_ = refused(t, f.ask("admin", "GET", wire.PathCertificates+"?cursor=imported.x.01", nil), wire.Invalid)
}

// A client that sends only the issuer's name must not get the status of another CA's certificate.
func TestAmbiguousIssuerNameIsNotGood(t *testing.T) {
	lower := newImportFixture(t)
	twin := &importFixture{pkiCluster: lower.pkiCluster, tb: t, name: "twin", ca: &pkitest.CA{Key: pkitest.Key(t), Cert: pkitest.Template("OLD CA", 1000*time.Hour)}}
	twin.ca.Cert.IsCA, twin.ca.Cert.BasicConstraintsValid = true, true
	twin.ca.Cert = twin.sign(twin.ca.Cert, twin.ca.Key)
	twin.adopt().ca.Cert.RawSubject = lower.ca.Cert.RawSubject
	lower.importAll(lower.leaf(2, pkitest.Key(t), time.Hour), lower.leaf(3, pkitest.Key(t), time.Hour))
	twin.importAll(twin.leaf(2, pkitest.Key(t), time.Hour))
	lower.wantStatus("02", publish.Unknown)
	lower.wantStatus("03", publish.Good)
}
