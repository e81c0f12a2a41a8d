package api

import (
	"crypto/rand"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestCAMigrationRoutes(t *testing.T) {
	c, key := newPKICluster(t), pkitest.Key(t)
	template := pkitest.Template("Old CA", time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	show := func(name string) wire.Issuer {
		return get[wire.Issuer](t, c.ask("admin", "GET", wire.Path(wire.PathIssuer, name), nil))
	}

	list := wire.ImportedCRL{SHA256: make([]byte, 32), Number: 7, ThisUpdate: wire.AsTime(c.clock.Now().Add(time.Minute)), Entries: 1}
	get[wire.Operation](t, c.ask("admin", "POST", wire.PathIssuers, wire.CreateIssuer{Name: "old", Owner: "pki", Reason: "test", CRL: &list,
		Sharing: &wire.Sharing{Nodes: []string{"n1"}, Object: "pkcs11:id=%07", PublicKey: cert.RawSubjectPublicKeyInfo, Chain: [][]byte{der}}}))
	transfer, shared := c.ledger.View().TransfersOf("old")[0], c.ledger.View().Version("old", 1).Shared
	c.ledger.Must(t, &command.BindInstance{Key: "old", Version: 1, Node: transfer.Node, CKAID: transfer.CKAID, SPKI: shared.SPKI, KID: shared.KID, Driver: "soft"})
	c.ledger.Must(t, &command.ActivateVersion{Key: "old", Version: 1})
	if old := show("old"); old.Kind != lifecycle.RootIssuer || old.Provenance != lifecycle.Adopted || old.Imported.MissingEntries != 1 || old.RootsPEM != "" {
		t.Errorf("before the CRL is uploaded: %+v", old)
	}
	crossSign, move := wire.Path(wire.PathCrossSign, "root"), wire.Path(wire.PathMoveIssuer, "corp")
	_ = refused(t, c.ask("admin", "POST", crossSign, wire.CrossSign{By: "old"}), wire.NoCACertificate)
	_ = refused(t, c.ask("admin", "POST", move, wire.MoveIssuer{Parent: "old"}), wire.NoCACertificate)

	upload := func(serial lifecycle.RawSerial) reply {
		entry := wire.CRLEntry{Serial: serial, RevokedAt: 1000, Reason: lifecycle.Superseded}
		return c.ask("admin", "POST", wire.Path(wire.PathImportCRL, "old"), wire.ImportCRL{CRL: list, Entries: []wire.CRLEntry{entry}})
	}
	for _, serial := range []lifecycle.RawSerial{"", "2", "0002", "0A"} {
		_ = refused(t, upload(serial), wire.Invalid)
	}
	// The imported CRL dates its successors ahead, which must not count as proof of publication.
	for range 2 {
		op := get[wire.Operation](t, upload("02"))
		c.wantPublication(op, false, false)
		c.reserveCRL(shared.KID)
		c.wantPublication(op, false, false)
		c.signCRLs()
		c.wantPublication(op, true, false)
	}
	get[wire.Operation](t, c.ask("admin", "POST", crossSign, wire.CrossSign{By: "old"}))
	get[wire.Operation](t, c.ask("admin", "POST", move, wire.MoveIssuer{Parent: "old"}))
	if old := show("old"); old.RootsPEM != pemOf(der) || old.Instances[0].OnCRL != 1 {
		t.Errorf("after the CRL is uploaded: %+v", old)
	}
	if got := show("root").CrossCertificates; !slices.Equal(got, []wire.CrossCertificate{{Version: 1, By: "old"}}) {
		t.Errorf("cross-certificates: %+v", got)
	}
	if corp := show("corp"); corp.Parent != "old" || corp.Instances[0].CertifiedBy != "root" {
		t.Errorf("after the move: %+v", corp)
	}
}
