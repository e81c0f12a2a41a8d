package health_test

import (
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
)

// rotateRoot activates a second version of the root.
func rotateRoot(w *world) {
	ca, node, id := pkitest.Root(w.t, "root CA 2"), w.nodes[0], ledgertest.CKAID("second")
	w.do(&command.PrepareVersion{Key: pkitest.RootName, Version: 2, Instances: []command.Intent{{Node: node, CKAID: id}}},
		&command.BindInstance{Key: pkitest.RootName, Version: 2, Node: node, CKAID: id, SPKI: ca.Cert.RawSubjectPublicKeyInfo, KID: ca.KID, Driver: "soft"},
		&command.BindCACert{Issuer: pkitest.RootName, Version: 2, Node: node, DER: ca.Cert.Raw, Subject: ca.Cert.Subject.CommonName},
		&command.ActivateVersion{Key: pkitest.RootName, Version: 2, Early: true, Comment: "test"})
}
