package authority_test

import (
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A token can hold a shared ML-DSA key only if it was adopted, and the next version would be dealt.
func TestSharedMLDSAKeyDoesNotRotateOnPKCS11(t *testing.T) {
	f := build(t)
	shared := spec("ci")
	shared.Alg, shared.Custody, shared.Sharing = string(lifecycle.MLDSA65), string(lifecycle.Shared), &authority.SharingSpec{NoEscrow: true}
	if _, err := f.service.CreateKey(ctx, as("admin"), shared); err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.Revoke{Key: "ci", Reason: lifecycle.Superseded})
	n := f.ledger.View().Node(f.node2)
	f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: hsm.DriverPKCS11})
	_, err := f.service.RotateKey(ctx, as("admin"), "ci", nil)
	code(t, err, "unsupported")
	if _, err := f.service.Rotate(ctx, as("admin"), authority.RotateSpec{Key: "ci", Alg: lifecycle.ES256}); err != nil {
		t.Errorf("rotate to ES256: %v", err)
	}
}
