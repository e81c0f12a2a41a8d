package signing_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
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
