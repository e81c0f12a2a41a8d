package issuing

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/state"
)

var node2 = ledgertest.KeyedNodeID("node2")

// buildSigned returns a fixture that requires signatures, and a binding for node2's pending
// instance of corp. The fixture's node n1 has the root.
func buildSigned(t *testing.T) (*fixture, *command.BindInstance) {
	t.Helper()
	l, _ := ledgertest.NewKeyed(t, "n1", "node2", "faulty")
	f := buildOn(t, l)
	bind := &command.BindInstance{Key: "corp", Version: 1, Node: node2, CKAID: ledgertest.CKAID("other"), SPKI: marshalPublic(t, newKey(t)), Driver: "pkcs11"}
	var err error
	if bind.KID, err = publish.Thumbprint(bind.SPKI); err != nil {
		t.Fatal(err)
	}
	l.Must(t, &command.PlanInstances{Key: "corp", Version: 1, Instances: []command.Intent{{Node: node2, CKAID: bind.CKAID}}})
	l.RequireSignatures(t)
	f.service.Propose = f.proposerOf("n1")
	f.keep()
	return f, bind
}

func marshalPublic(t *testing.T, key crypto.Signer) []byte {
	t.Helper()
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return spki
}

// proposerOf returns a function that commits a node's commands with its signature.
func (f *fixture) proposerOf(name string) func(context.Context, command.Body) (state.Outcome, error) {
	return func(ctx context.Context, body command.Body) (state.Outcome, error) {
		cmd := f.ledger.Command(body)
		cmd.Header.Actor = "node:" + name
		signature, err := nodesign.Sign(ledgertest.NodeKey(name), f.ledger.View(), body)
		if err != nil {
			return state.Outcome{}, err
		}
		if signature != nil {
			cmd.Header.Signatures = [][]byte{signature}
		}
		return f.ledger.Propose(ctx, cmd)
	}
}

func (f *fixture) expectFrom(name string, want state.Code, body command.Body) {
	f.t.Helper()
	if o, err := f.proposerOf(name)(ctx, body); err != nil || o.Code != want {
		f.t.Fatalf("%s signed by %s: got %q (%s) and error %v, want %q", body.Kind(), name, o.Code, o.Detail, err, want)
	}
}

// The root certifies a key as node2's only if node2 has said that it is.
func TestTrustRootCertifiesOnlyWhatANodeBound(t *testing.T) {
	f, bind := buildSigned(t)
	f.ledger.Do(t, bind)
	f.expectFrom("faulty", state.SignatureRequired, bind)
	f.keep()
	if f.ledger.View().CACert("corp", 1, node2) != nil {
		t.Fatal("the root certified a key that node2 never reported")
	}
	f.expectFrom("node2", state.OK, bind)
	f.keep()
	if ca := f.ledger.View().CACert("corp", 1, node2); ca == nil || !bytes.Contains(ca.DER, bind.SPKI) {
		t.Error("the root did not certify the key that node2 reported")
	}
}

func TestIssuersCertifyOnlyTheResponderKeyThatANodeAnnounced(t *testing.T) {
	f, _ := buildSigned(t)
	announce, root := &command.AnnounceResponder{Node: node2, SPKI: marshalPublic(t, newKey(t))}, f.ledger.View().CACerts("root")[0]
	f.expectFrom("faulty", state.SignatureRequired, announce)
	f.keep()
	if f.ledger.View().ResponderUnder(root.KID, node2, "") != nil {
		t.Fatal("the root certified a responder key that node2 never announced")
	}
	f.expectFrom("node2", state.OK, announce)
	f.keep()
	if f.ledger.View().ResponderUnder(root.KID, node2, "") == nil {
		t.Error("the root did not certify the announced key")
	}
}

// forgeRecord records a certificate for spki in the root's name, although another key signed it.
func (f *fixture) forgeRecord(profile string, spki []byte) ([]byte, lifecycle.Serial) {
	f.t.Helper()
	root, serial, now := f.ledger.View().CACerts("root")[0], f.service.newSerial().Tagged("node:n1", profile), f.ledger.Clock().Now().Truncate(time.Second)
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		f.t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:]), Subject: pkix.Name{CommonName: "forged"}, NotBefore: now, NotAfter: now.Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{RawSubject: subjectOf(root.DER)}, public, newKey(f.t))
	if err != nil {
		f.t.Fatal(err)
	}
	facts, err := lifecycle.ReadCertificate(der)
	if err != nil {
		f.t.Fatal(err)
	}
	tbs, key, profileHash := sha256.Sum256(facts.TBS), sha256.Sum256(spki), sha256.Sum256([]byte(profile))
	item := command.IssueItem{Serial: serial, Issuer: "root", Version: 1, KID: root.KID, Profile: profile, ProfileHash: profileHash[:], TBSHash: tbs[:], SPKIHash: key[:],
		Subject: "forged", NotBefore: facts.NotBefore, NotAfter: facts.NotAfter, DeadlineAt: f.service.now().Add(lifecycle.Minute), Requester: "node:n1"}
	f.ledger.Must(f.t, &command.IssueIntents{Node: root.Node, Items: []command.IssueItem{item}})
	if o := f.ledger.Must(f.t, &command.RecordIssued{Node: root.Node, Items: []command.IssuedItem{{Serial: serial, DER: der}}}); o.Groups[0].Code != state.OK {
		f.t.Fatalf("record the forgery: %+v", o.Groups[0])
	}
	return der, serial
}

func TestCertificateThatTheIssuerNeverSignedIsNotBound(t *testing.T) {
	f, bind := buildSigned(t)
	responder := &command.AnnounceResponder{Node: node2, SPKI: marshalPublic(t, newKey(t))}
	f.expectFrom("node2", state.OK, bind)
	f.expectFrom("node2", state.OK, responder)
	der, _ := f.forgeRecord(lifecycle.ProfileCA, bind.SPKI)
	_, serial := f.forgeRecord(lifecycle.ProfileOCSP, responder.SPKI)
	for _, signer := range []string{"faulty", "node2", "n1"} { // not even the root's node can bind them
		f.expectFrom(signer, state.SignatureRequired, &command.BindCACert{Issuer: "corp", Version: 1, Node: node2, DER: der, Subject: "forged"})
		f.expectFrom(signer, state.SignatureRequired, &command.BindResponder{Node: node2, Serial: serial})
	}
}

func TestOnlyTheSigningNodeBindsACACertificate(t *testing.T) {
	f, _ := buildSigned(t)
	for _, ca := range f.ledger.View().CACerts("") {
		again := &command.BindCACert{Issuer: ca.Issuer, Version: 1, Node: ca.Node, DER: ca.DER, Subject: ca.Subject}
		f.expectFrom("faulty", state.SignatureRequired, again)
		f.expectFrom("n1", state.OK, again)
	}
}
