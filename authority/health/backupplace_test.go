package health_test

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	ruleCases = append(ruleCases,
		ruleCase{"backup_behind", warns(cluster, "", "run on node2: chancery backup now"), backedUpAround(-lifecycle.Second)},
		ruleCase{"backup_behind", nil, backedUpAround(lifecycle.Second)},
		ruleCase{"backup_behind", warns(cluster, "", "chancery backup now"), rotatedAfterBackup(-lifecycle.Second)},
		ruleCase{"backup_behind", nil, rotatedAfterBackup(lifecycle.Second)},
		ruleCase{"backup_behind", warns(cluster, "", "chancery backup now"), movedAfterBackup("shared")},
		ruleCase{"backup_behind", nil, movedAfterBackup("shared", "another")},
		ruleCase{"backup_behind", nil, func(w *world) { // this key was shared from its first version
			backupsAt(health.BackupsOffNode, health.BackupsLocal)(w)
			externalIssuer([]byte("escrow"))(w)
		}},
	)
}

// backedUpAround moves a key to shared custody. The backup that leaves node2 is newer than that by offset,
// and the other nodes have newer, local ones.
func backedUpAround(offset lifecycle.Milliseconds) func(*world) {
	return func(w *world) {
		backupsAt(health.BackupsOffNode, health.BackupsLocal)(w)
		w.activeKey(0, 1, 2)
		w.rotateToShared(2)
		w.node2.Storage.BackupAsOf = w.Clock().At().Add(offset)
		w.others.Storage.BackupAsOf = w.Clock().At().Add(lifecycle.Hour)
	}
}

// rotatedAfterBackup is backedUpAround, followed by a rotation to another shared version.
func rotatedAfterBackup(offset lifecycle.Milliseconds) func(*world) {
	return func(w *world) {
		backedUpAround(offset)(w)
		w.rotateToShared(3)
	}
}

// movedAfterBackup moves a shared CA to each of the parents, and has a backup from before the last move.
// It begins below a root that is not shared.
func movedAfterBackup(parents ...lifecycle.KeyID) func(*world) {
	return func(w *world) {
		backupsAt(health.BackupsOffNode, health.BackupsLocal)(w)
		ca := w.pki.Root.Issuing(w.t, "tls")
		w.createSharedIssuer("tls", lifecycle.IssuingIssuer, pkitest.RootName, ca)
		w.certifyTLS(ca, pkitest.RootName, w.pki.Root)
		w.do(&command.ActivateVersion{Key: "tls", Version: 1})
		for _, name := range parents {
			root := pkitest.Root(w.t, string(name))
			w.createSharedIssuer(name, lifecycle.RootIssuer, "", root)
			w.do(&command.BindCACert{Issuer: name, Version: 1, Node: w.nodes[0], DER: root.Cert.Raw, Subject: string(name)},
				&command.ActivateVersion{Key: name, Version: 1})
			w.node2.Storage.BackupAsOf = w.Clock().At().Add(lifecycle.Second)
			w.pass(time.Minute)
			w.do(&command.MoveIssuer{Issuer: "tls", Parent: name})
			w.certifyTLS(ca, name, root)
		}
	}
}

func escrowedSharing() *command.Sharing {
	return &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: []byte("escrow")}}
}

func (w *world) rotateToShared(version uint64) {
	w.do(&command.PrepareVersion{Key: "ci", Version: version, Instances: w.intents("ci", version), Sharing: escrowedSharing()})
	spki := fmt.Append(nil, "shared key ", version)
	w.dealEscrowed("ci", version, spki, base64.RawURLEncoding.EncodeToString(hashOf(string(spki))))
	w.do(&command.PublishVersion{Key: "ci", Version: version})
	w.pass(2 * day)
	w.do(&command.ActivateVersion{Key: "ci", Version: version})
}

func (w *world) createSharedIssuer(name lifecycle.KeyID, kind lifecycle.IssuerKind, parent lifecycle.KeyID, ca *pkitest.CA) {
	w.do(&command.CreateIssuer{Of: kind, Parent: parent, Terms: lifecycle.DefaultIssuerTerms(kind, string(name)),
		Key: command.CreateKey{Name: name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "o", Reason: "r",
			Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: w.intents(name, 1), Sharing: escrowedSharing()}})
	w.dealEscrowed(name, 1, ca.Cert.RawSubjectPublicKeyInfo, ca.KID)
}

func (w *world) dealEscrowed(key lifecycle.KeyID, version uint64, spki []byte, kid string) {
	instances := w.intents(key, version)
	deal := &command.DealKey{Key: key, Version: version, Dealer: instances[0].Node, SPKI: spki, KID: kid, Escrow: []byte("escrow")}
	for _, transfer := range w.View().TransfersOf(key) {
		w.do(&command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
		deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
	}
	w.do(deal)
	for _, i := range instances {
		w.do(&command.BindInstance{Key: key, Version: version, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: kid, Driver: "soft"})
	}
}

// certifyTLS records and binds a certificate for the issuer tls, whose key is that of ca.
func (w *world) certifyTLS(ca *pkitest.CA, issuer lifecycle.KeyID, parent *pkitest.CA) {
	template := *ca.Cert
	template.SerialNumber = pkitest.Template("tls", time.Hour).SerialNumber
	template.AuthorityKeyId = nil
	der, err := x509.CreateCertificate(rand.Reader, &template, parent.Cert, ca.Key.Public(), parent.Key)
	if err != nil {
		w.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		w.t.Fatal(err)
	}
	serial, _ := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	item := command.IssueItem{Serial: serial, Issuer: issuer, Version: 1, KID: parent.KID, Profile: lifecycle.ProfileCA, ProfileHash: hashOf("ca"),
		TBSHash: hashOf(string(cert.RawTBSCertificate)), SPKIHash: hashOf(string(cert.RawSubjectPublicKeyInfo)), Subject: "tls", Requester: "node:n1",
		NotBefore: lifecycle.Instant(cert.NotBefore.UnixMilli()), NotAfter: lifecycle.Instant(cert.NotAfter.UnixMilli()),
		DeadlineAt: w.Clock().At().Add(lifecycle.Minute)}
	w.do(&command.IssueIntents{Node: w.nodes[0], Items: []command.IssueItem{item}},
		&command.RecordIssued{Node: w.nodes[0], Items: []command.IssuedItem{{Serial: serial, DER: der}}},
		&command.BindCACert{Issuer: "tls", Version: 1, Node: w.nodes[0], DER: der, Subject: "tls"})
}
