package health_test

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// adoptRoot adopts a root that expires in two days and whose previous CRL has so many entries.
func adoptRoot(t *testing.T, crlEntries uint64) *keyFixture {
	f := &keyFixture{Ledger: ledgertest.New(t), t: t}
	f.Clock().Advance(time.Since(f.Clock().Now()))
	root := pkitest.Root(t, "old")
	spki := root.Cert.RawSubjectPublicKeyInfo
	key := command.CreateKey{Name: "rel", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "o", Reason: "r",
		Policy:  lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256),
		Sharing: &command.Sharing{Provenance: lifecycle.Adopted, Object: "pkcs11:object=old", SPKI: spki, KID: root.KID, Chain: [][]byte{root.Cert.Raw}}}
	for _, node := range ledgertest.GenesisIn(t, f.Ledger, command.Format9, "node1", "node2") {
		key.Instances = append(key.Instances, command.Intent{Node: node, CKAID: ledgertest.CKAID(string(node))})
	}
	f.Must(t, &command.CreateIssuer{Key: key, Of: lifecycle.RootIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.RootIssuer, "old"),
		Imported: &lifecycle.ImportedCA{Subject: "old", MaxPathLen: 1, CRL: &lifecycle.ImportedCRL{SHA256: make([]byte, 32), ThisUpdate: f.Clock().At(), Entries: crlEntries}}})
	for _, i := range key.Instances {
		f.Must(t, &command.BindInstance{Key: "rel", Version: 1, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: root.KID, Driver: "soft"})
	}
	return f
}

func TestIncompleteCRLImport(t *testing.T) {
	adoptRoot(t, 7).want(expected{health.CRLImportIncomplete, true, "7 entries"})
}

func TestImportedCertificateExpiry(t *testing.T) {
	f := adoptRoot(t, 0)
	f.Must(t, &command.ActivateVersion{Key: "rel", Version: 1})
	f.want(expected{health.ImportedCertExpiring, false, "expires in"})
	f.want(expected{health.ImportedCertExpiring, false, "Replace a root"})
	f.Pass(t, 3*24*time.Hour)
	f.want(expected{health.ImportedCertExpiring, true, "expired at"})
}
