package api

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// ceremonyCluster has the external issuer "tls", whose key is shared with escrow.
type ceremonyCluster struct {
	*pkiCluster
	root         *x509.Certificate
	rootKey, key *ecdsa.PrivateKey
}

const day = 24 * time.Hour

func newCeremonyCluster(t *testing.T) *ceremonyCluster {
	c := &ceremonyCluster{pkiCluster: newPKICluster(t), rootKey: pkitest.Key(t), key: pkitest.Key(t)}
	c.root = c.sign("Offline Root", 1, c.rootKey, 7000*day)

	create := &command.CreateIssuer{Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "tls"),
		Key: command.CreateKey{Name: "tls", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "o", Reason: "r",
			Policy:  lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256),
			Sharing: &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: []byte("escrow key")}}}}
	for _, node := range c.pki.Nodes {
		create.Key.Instances = append(create.Key.Instances, command.Intent{Node: node, CKAID: ledgertest.CKAID("tls" + string(node))})
	}
	c.ledger.Must(t, create)
	spki := c.sign("tls", 2, c.key, day).RawSubjectPublicKeyInfo
	sum := sha256.Sum256(spki)
	deal := &command.DealKey{Key: "tls", Version: 1, Dealer: c.pki.Nodes[0], SPKI: spki, KID: base64.RawURLEncoding.EncodeToString(sum[:]), Escrow: []byte("escrow copy")}
	for _, transfer := range c.ledger.View().Transfers() {
		c.ledger.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
		deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
	}
	c.ledger.Must(t, deal)
	for _, i := range create.Key.Instances {
		c.ledger.Must(t, &command.BindInstance{Key: "tls", Version: 1, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: deal.KID, Driver: "soft"})
	}
	c.ledger.Must(t, &command.ActivateVersion{Key: "tls", Version: 1})
	return c
}

func (c *ceremonyCluster) sign(name string, serial int64, key *ecdsa.PrivateKey, validity time.Duration) *x509.Certificate {
	template := pkitest.Template(name, validity)
	template.SerialNumber, template.NotBefore, template.NotAfter = big.NewInt(serial), c.clock.Now(), c.clock.Now().Add(validity)
	template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	parent := c.root
	if parent == nil {
		parent = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), c.rootKey)
	if err != nil {
		c.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		c.t.Fatal(err)
	}
	return cert
}

const tlsSerial = 3

func (c *ceremonyCluster) certify(validity time.Duration) {
	c.ledger.Must(c.t, &command.BindCACert{Issuer: "tls", Version: 1, Node: c.pki.Nodes[0], Subject: "tls",
		DER: c.sign("tls", tlsSerial, c.key, validity).Raw, Above: [][]byte{c.root.Raw}})
}

// crl returns a CRL of the root that becomes valid after a delay.
func (c *ceremonyCluster) crl(number int64, delay, validity time.Duration, serials ...int64) wire.ImportParentCRL {
	from := c.clock.Now().Add(delay)
	list := &x509.RevocationList{Number: big.NewInt(number), ThisUpdate: from, NextUpdate: from.Add(validity)}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: big.NewInt(s), RevocationTime: from, ReasonCode: lifecycle.CACompromise.Code()})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, c.root, c.rootKey)
	if err != nil {
		c.t.Fatal(err)
	}
	return wire.ImportParentCRL{CRL: der}
}

func (c *ceremonyCluster) importCRL(as string, crl wire.ImportParentCRL) reply {
	return c.ask(as, "POST", wire.Path(wire.PathImportParentCRL, "tls"), crl)
}

// wantNeeds compares a summary of the ceremony.
func (c *ceremonyCluster) wantNeeds(want string) wire.Ceremony {
	c.t.Helper()
	all := get[wire.Ceremony](c.t, c.ask("admin", "GET", wire.PathCeremony, nil))
	var got []string
	for _, ca := range all.CAs {
		if ca.NeedsCertificate {
			got = append(got, "certify "+ca.Issuer)
		}
		if ca.Revocation != nil {
			got = append(got, fmt.Sprintf("revoke %s as %s", ca.Issuer, ca.Revocation.Reason))
		}
	}
	for _, k := range all.Keys {
		got = append(got, fmt.Sprintf("%s lacks %d", k.Key, len(k.Lacking)))
	}
	if strings.Join(got, ", ") != want {
		c.t.Errorf("ceremony = %q, want %q", got, want)
	}
	return all
}

func TestCeremonyFollowsACAFromCreationToRevocation(t *testing.T) {
	c := newCeremonyCluster(t)
	_ = refused(t, c.ask("signer", "GET", wire.PathCeremony, nil), wire.Denied)
	if all := c.wantNeeds("certify tls, tls lacks 0"); len(all.Nodes) != 3 || len(all.CAs[0].Holders) != 3 || all.CAs[0].EscrowKeySHA256 != all.Keys[0].EscrowKeySHA256 {
		t.Errorf("ceremony of a new cluster: %+v", all)
	}
	c.certify(10 * time.Hour)
	first := c.crl(1, 0, 400*day)
	_ = refused(t, c.importCRL("signer", first), wire.Denied)
	_ = refused(t, c.importCRL("admin", c.crl(1, time.Hour, day)), wire.Invalid)
	_ = refused(t, c.importCRL("admin", c.crl(1, -2*day, day)), wire.Invalid)
	get[wire.Operation](t, c.importCRL("admin", first))
	if all := c.wantNeeds("tls lacks 0"); len(all.ParentCRLs) != 1 || !bytes.Equal(all.ParentCRLs[0], first.CRL) {
		t.Errorf("got %d parent CRLs, want the imported one", len(all.ParentCRLs))
	}
	c.advance(6 * time.Hour)
	c.wantNeeds("certify tls, tls lacks 0")

	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "tls"), wire.Revoke{Reason: lifecycle.KeyCompromise}))
	c.wantNeeds("revoke tls as cACompromise")
	c.wantPublication(op, false, true)
	if !slices.Contains(op.Next, health.CeremonyHint) {
		t.Errorf("next steps = %q, want a ceremony", op.Next)
	}
	if warnings := strings.Join(op.Warnings, "\n"); !strings.Contains(warnings, "until a ceremony") || strings.Contains(warnings, "external CA") {
		t.Errorf("warnings = %q, want only a ceremony", warnings)
	}
	get[wire.Operation](t, c.importCRL("admin", c.crl(2, 0, 400*day, tlsSerial)))
	c.wantPublication(op, true, false)
}

// loseCopy makes a node report that its key store no longer has the issuer's key.
func (c *ceremonyCluster) loseCopy(node int) {
	c.ledger.Must(c.t, &command.ReportCondition{Key: "tls", Version: 1, Node: c.pki.Nodes[node], Condition: lifecycle.Lost, Detail: "not found"})
}

func TestCeremonyRestoresAKeyWithoutHolders(t *testing.T) {
	c := newCeremonyCluster(t)
	for node := range c.pki.Nodes {
		c.loseCopy(node)
	}
	if all := c.wantNeeds("certify tls, tls lacks 3"); len(all.CAs[0].Holders) != 0 {
		t.Errorf("holders = %q", all.CAs[0].Holders)
	}
	c.ledger.Must(t, &command.SuspendVersion{Key: "tls", Version: 1})
	c.wantNeeds("tls lacks 3")
	c.ledger.Must(t, &command.Revoke{Key: "tls", Versions: []uint64{1}, Reason: lifecycle.Superseded, Distrust: true})
	c.wantNeeds("revoke tls as superseded")
}

// wantDue compares the ceremony_due problem, which must replace the problems of missing copies.
// An empty severity means that none is due.
func (c *ceremonyCluster) wantDue(severity, text string) (due wire.Problem) {
	c.t.Helper()
	for _, p := range get[wire.Status](c.t, c.ask("admin", "GET", wire.PathStatus, nil)).Problems {
		switch health.Code(p.Code) {
		case health.CeremonyDue:
			due = p
		case health.HolderMissing, health.TransferStuck:
			c.t.Errorf("unexpected problem: %+v", p)
		default:
		}
	}
	if due.Severity != severity || !strings.Contains(due.Message, text) || severity != "" && !strings.HasPrefix(due.Hint, health.CeremonyHint) {
		c.t.Errorf("ceremony_due = %+v, want severity %q and %q", due, severity, text)
	}
	return due
}

func TestCeremonyDue(t *testing.T) {
	c := newCeremonyCluster(t)
	c.wantDue(wire.Warning, "tls version 1 has no CA certificate")
	c.certify(20 * time.Hour)
	get[wire.Operation](t, c.importCRL("admin", c.crl(1, 0, 4*time.Hour)))
	c.wantDue("", "")

	c.advance(3 * time.Hour)
	if due := c.wantDue(wire.Warning, "the CRL of the CA above tls expires in"); due.Deadline.Instant() != c.ledger.View().ParentCRLs()[0].NextUpdate {
		t.Errorf("deadline = %s", due.Deadline)
	}
	c.advance(2 * time.Hour)
	c.wantDue(wire.Critical, "the CRL of the CA above tls expired")
	get[wire.Operation](t, c.importCRL("admin", c.crl(2, 0, 400*day)))
	c.wantDue("", "")

	c.loseCopy(1)
	c.wantDue(wire.Warning, "copies of tls are missing on ")
	c.ledger.Must(t, &command.ShareKey{Key: "tls", Version: 1, Instance: command.Intent{Node: c.pki.Nodes[1], CKAID: ledgertest.CKAID("again")}})
	c.ledger.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(c.ledger.View().OpenTransfer("tls", 1, c.pki.Nodes[1])), SPKI: []byte("transport key")})
	c.advance(6 * time.Hour)
	c.wantDue(wire.Warning, "copies of tls are missing on ")
	c.wantDue(wire.Warning, "the CA certificate of tls version 1 expires in")

	c.ledger.Must(t, &command.Revoke{Key: "tls", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	c.ledger.Must(t, &command.CloseTransfer{TransferRef: command.RefOf(c.ledger.View().TransfersOf("tls")[0]), Reason: "revoked"})
	c.wantDue(wire.Critical, "tls version 1 is revoked")
	get[wire.Operation](t, c.importCRL("admin", c.crl(3, 0, 400*day, tlsSerial)))
	c.wantDue("", "")
}

func TestRevokedCANeedsNoCopies(t *testing.T) {
	c := newCeremonyCluster(t)
	c.certify(400 * day)
	get[wire.Operation](t, c.importCRL("admin", c.crl(1, 0, 400*day)))
	for node := range c.pki.Nodes {
		c.loseCopy(node)
	}
	c.wantDue(wire.Warning, "copies of tls are missing on ")
	get[wire.Operation](t, c.importCRL("admin", c.crl(2, 0, 400*day, tlsSerial)))
	c.wantDue("", "")
	status := c.ask("admin", "GET", wire.PathStatus, nil)
	problems := fmt.Sprint(get[wire.Status](t, status).Problems)
	if !strings.Contains(problems, "its CA certificate is revoked") || !strings.Contains(problems, "chancery key replace tls --emergency") ||
		strings.Contains(problems, "ceremony request") || strings.Contains(problems, "key share") {
		t.Errorf("want the revocation and a replacement, but no copies: %s", problems)
	}
}

func TestCeremonyDueBeforeRootExpires(t *testing.T) {
	c := newCeremonyCluster(t)
	c.root = nil
	c.root = c.sign("Offline Root", 1, c.rootKey, 20*time.Hour)
	c.advance(9 * time.Hour)
	c.certify(11 * time.Hour)
	get[wire.Operation](t, c.importCRL("admin", c.crl(1, 0, 400*day)))
	c.wantDue("", "")

	// The CA is in the first half of its lifetime, but the same ceremony must renew it.
	c.advance(2 * time.Hour)
	due := c.wantDue(wire.Warning, "the root above tls expires in")
	if !strings.Contains(due.Hint, "--extend-root") || !due.Deadline.Time().Equal(c.root.NotAfter) {
		t.Errorf("ceremony_due = %+v, want --extend-root by %s", due, c.root.NotAfter)
	}
	c.wantNeeds("certify tls, tls lacks 0")

	c.root = c.sign("Offline Root", 2, c.rootKey, 7000*day)
	c.certify(1000 * day)
	c.wantDue("", "")
}

func TestHintsForALostCAKeyNameTheCeremony(t *testing.T) {
	c := newCeremonyCluster(t)
	c.certify(20 * time.Hour)
	get[wire.Operation](t, c.importCRL("admin", c.crl(1, 0, 400*day)))
	v := c.ledger.View()
	ca := v.CACerts("tls")[0]
	if hint := (health.Cluster{View: v}).PublishHint(health.CRL{CA: ca}); !strings.HasSuffix(hint, "--distrust, then "+health.CeremonyHint) {
		t.Errorf("for a CRL that no node can sign: %s", hint)
	}
	for _, node := range []lifecycle.NodeID{c.pki.Nodes[0], c.pki.Nodes[2]} {
		c.ledger.Must(t, &command.Revoke{Key: "tls", Versions: []uint64{1}, Node: node, Reason: lifecycle.Superseded})
	}
	plan := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRemoveNode, "node2")+"?plan=true", wire.RemoveNode{Lost: true}))
	if i := slices.IndexFunc(plan.Loss.Issuers, func(l wire.LostIssuer) bool { return l.Issuer == "tls" }); i < 0 || plan.Loss.Issuers[i].Next != health.CeremonyHint {
		t.Errorf("after the loss of the last holder: %+v", plan.Loss.Issuers)
	}
}
