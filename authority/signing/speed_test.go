package signing_test

import (
	"cmp"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestSlowKeyStoreLeavesRequestsToABetterNode(t *testing.T) {
	f, d, _ := buildCertificateKey(t)
	synctest.Test(t, func(t *testing.T) {
		var better *lifecycle.Node
		config := f.signer.Config
		config.MaxAge = 2 * time.Second
		config.BetterNode = func(holdsKey func(*lifecycle.Node) bool) *lifecycle.Node {
			if better == nil || !holdsKey(better) {
				return nil
			}
			return better
		}
		signer := signing.New(config)
		go signer.ProbeKeyStore(t.Context())
		f.store.Delay(hsmtest.OpSign, time.Hour)
		tries := func(sign func() error) bool {
			intents := f.audit.count(audit.SignIntent)
			err := sign()
			tried := f.audit.count(audit.SignIntent) > intents
			if tried == errors.Is(err, signing.ErrTooSlow) {
				t.Errorf("tried %v, but got %v", tried, err)
			}
			return tried
		}
		issue := func() error {
			_, err := signer.SignStructure(ctx, f.request("ci-ca"), d.structure())
			return err
		}
		for range 7 {
			tries(issue)
		}
		if !signer.Speed().Failing || !tries(issue) {
			t.Fatalf("without a better node, the request must be tried: %+v", signer.Speed())
		}
		better = &lifecycle.Node{ID: "without the key"}
		if !tries(issue) {
			t.Error("left the request to a node without the key")
		}
		better = signer.Ledger.View().Node(signer.Ledger.NodeID()) // stands for any holder
		if tries(issue) {
			t.Error("tried the request beside a better node")
		}
		signCRL := func() error {
			crl := signing.Structure{Verb: "crl.sign", Make: func(signing.Authorization) ([]byte, error) { return []byte("crl"), nil }}
			_, err := signer.SignAsNode(ctx, f.request("ci-ca"), 1, crl)
			return err
		}
		if !tries(signCRL) {
			t.Error("did not try the node's own work")
		}
	})
}

func TestRequestStaysUnlessAnotherKeyPairCanServeIt(t *testing.T) {
	l := ledgertest.New(t)
	nodes := ledgertest.Genesis(t, l, "n1", "node2")
	key := command.CreateKey{Name: "tls", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256)}
	for _, n := range nodes {
		key.Instances = append(key.Instances, command.Intent{Node: n, CKAID: ledgertest.CKAID(string(n))})
	}
	slices.SortFunc(key.Instances, func(a, b command.Intent) int { return cmp.Compare(a.Node, b.Node) })
	l.Must(t, &command.CreateIssuer{Key: key, Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "tls")})
	root := pkitest.Root(t, "root")
	var certify []*command.BindCACert
	for _, n := range nodes {
		subject := "tls " + n.Short()
		ca := root.Issuing(t, subject)
		l.Must(t, &command.BindInstance{Key: "tls", Version: 1, Node: n, CKAID: ledgertest.CKAID(string(n)), SPKI: ca.Cert.RawSubjectPublicKeyInfo, KID: ca.KID, Driver: "soft"})
		certify = append(certify, &command.BindCACert{Issuer: "tls", Version: 1, Node: n, DER: ca.Cert.Raw, Subject: subject, Above: [][]byte{root.Cert.Raw}})
	}
	l.Must(t, certify[0])
	l.Must(t, &command.ActivateVersion{Key: "tls", Version: 1, Early: true, Comment: "test"})
	moves := func(use state.Use, kid string) bool {
		return signing.CanMoveTo(l.View(), signing.Request{Key: "tls", KIDPrefix: kid}, use, nodes[0], nodes[1])
	}
	if moves(state.ForCaller, "") {
		t.Error("left a request to a node without a CA certificate")
	}
	l.Must(t, certify[1])
	if !moves(state.ForCaller, "") {
		t.Error("kept a request that the other node can serve")
	}
	if moves(state.ForCaller, l.View().Instance("tls", 1, nodes[0]).KID) {
		t.Error("left a request for this node's key pair to another one")
	}
	if moves(state.ForAnybody, "") {
		t.Error("left a timestamp to a key pair without a certificate")
	}
}
