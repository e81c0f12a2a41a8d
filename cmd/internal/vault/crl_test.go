package vault

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestImportedCAServesItsCRLUntilItsLastCertificateExpires(t *testing.T) {
	const name lifecycle.KeyID = "legacy"
	f := newFixture(t)
	root := pkitest.Root(t, "outside root")
	ca := root.Issuing(t, "legacy CA")
	spki, node := ca.Cert.RawSubjectPublicKeyInfo, f.Nodes[0]
	id := ledgertest.CKAID(string(name))
	create := &command.CreateIssuer{Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "legacy CA"),
		Imported: &lifecycle.ImportedCA{Subject: "legacy CA"},
		Key: command.CreateKey{Name: name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
			Owner: "platform", Reason: "certificates", Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256),
			Instances: []command.Intent{{Node: node, CKAID: id}},
			Sharing:   &command.Sharing{Provenance: lifecycle.Adopted, Object: "legacy", SPKI: spki, KID: ca.KID, Chain: [][]byte{ca.Cert.Raw, root.Cert.Raw}}}}
	f.Ledger.Must(t, create)
	f.Ledger.Must(t, &command.BindInstance{Key: name, Version: 1, Node: node, CKAID: id, SPKI: spki, KID: ca.KID, Driver: "soft"})

	shorter := pkitest.Template("legacy CA", time.Hour)
	shorter.IsCA, shorter.BasicConstraintsValid, shorter.KeyUsage = true, true, ca.Cert.KeyUsage
	der, err := x509.CreateCertificate(rand.Reader, shorter, root.Cert, ca.Key.Public(), root.Key)
	check(t, err)
	f.Ledger.Must(t, &command.BindCACert{Issuer: name, Version: 1, Node: node, DER: der, Above: [][]byte{root.Cert.Raw}, Subject: "legacy CA"})

	for _, step := range []struct {
		wait   time.Duration
		serves bool
	}{{2 * time.Hour, true}, {23 * time.Hour, false}} {
		f.Pass(step.wait)
		c := &call{Handler: f.handler, view: f.Ledger.View(), target: string(name)}
		if serves := c.importedCA() != nil; serves != step.serves {
			t.Errorf("after another %s, serves the imported CA: %t", step.wait, serves)
		}
	}
}
