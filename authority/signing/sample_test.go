package signing_test

import (
	"testing"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSampleNeedsTheRightToSign(t *testing.T) {
	for name, withdraw := range map[string]func(*fixture){
		"revoked": func(f *fixture) {
			f.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		},
		"sealed":   func(f *fixture) { f.seal.Store(&lifecycle.Seal{Reason: "drill", By: "root", At: 1}) },
		"no lease": func(f *fixture) { f.ledger.TakeLease("partitioned") },
	} {
		f := build(t)
		kid := f.ledger.View().Instance("ci", 1, f.ledger.NodeID()).KID
		if _, err := f.signer.SignSample(ctx, kid); err != nil {
			t.Fatal(err)
		}
		f.signer.Usable = func(lifecycle.KeyID, uint64) error { // the last check before the key is used
			f.signer.Usable = func(lifecycle.KeyID, uint64) error { return nil }
			withdraw(f)
			return nil
		}
		for range 2 { // while it signs, and before
			if signature, err := f.signer.SignSample(ctx, kid); err == nil {
				t.Errorf("%s: released %x", name, signature)
			}
		}
		if i, ok, refused := f.audit.count(audit.SampleIntent), f.audit.count(audit.SampleReleased), f.audit.count(audit.SampleRefused); i != 2 || ok != 1 || refused != 1 {
			t.Errorf("%s: the journal has %d intents, %d releases and %d refusals", name, i, ok, refused)
		}
	}
}
