package pkitest

import (
	"crypto/sha256"
	"crypto/x509"
	"math/big"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// IssueTest records a certificate for a consumer's test identity, signed by corp's instance on a node. It
// expires with the CA.
func (p *PKI) IssueTest(node int, consumer, name string, use lifecycle.TestUse) lifecycle.Serial {
	p.t.Helper()
	ca, template := p.Corp[node], Template(name, 0)
	serial := serialIn(p.t, template).TaggedAsTest(consumer)
	template.SerialNumber = new(big.Int).SetBytes(serial[:])
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Minute), ca.Cert.NotAfter
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	p.addOCSPURL(template)
	cert := create(p.t, template, ca.Cert, Key(p.t), ca.Key)

	profileHash, tbsHash, spkiHash := sha256.Sum256(nil), sha256.Sum256(cert.RawTBSCertificate), sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	item := command.IssueItem{Serial: serial, Issuer: CorpName, Version: 1, KID: ca.KID, Profile: lifecycle.ProfileTest, ProfileHash: profileHash[:],
		TBSHash: tbsHash[:], SPKIHash: spkiHash[:], Subject: name, Requester: consumer, Test: use,
		NotBefore: lifecycle.Instant(cert.NotBefore.UnixMilli()), NotAfter: lifecycle.Instant(cert.NotAfter.UnixMilli()),
		DeadlineAt: p.Ledger.Clock().At().Add(lifecycle.Minute)}
	p.each(p.Ledger.Must(p.t, &command.IssueIntents{Node: p.Nodes[node], Items: []command.IssueItem{item}}).Groups)
	p.each(p.Ledger.Must(p.t, &command.RecordIssued{Node: p.Nodes[node], Items: []command.IssuedItem{{Serial: serial, DER: cert.Raw}}}).Groups)
	return serial
}
