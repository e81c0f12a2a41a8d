package authority_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRootInAWSKMSIsNotToldToShareItsKey(t *testing.T) {
	f := build(t)
	n := f.ledger.View().Node(f.node2)
	f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: hsm.DriverAWSKMS})
	r, err := f.service.CreateIssuer(ctx, as("admin"), authority.IssuerSpec{Kind: "root", Key: authority.KeySpec{Name: "root", Owner: "pki", Reason: "test", Node: n.Name}})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(r.Warnings, "\n"); !strings.Contains(got, "node token --adopt node2") || strings.Contains(got, "--custody shared") {
		t.Errorf("warnings = %q", got)
	}
}

func TestSharedEdDSAKeyIsNotCopiedIntoAWSKMS(t *testing.T) {
	f := build(t)
	n := f.ledger.View().Node(f.node2)
	f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: hsm.DriverAWSKMS})
	k := spec("release")
	k.Alg = "EdDSA"
	k.Sharing = &authority.SharingSpec{NoEscrow: true}
	_, err := f.service.CreateKey(ctx, as("admin"), k)
	if r, ok := errors.AsType[*authority.Refusal](err); !ok || r.Code != state.Unsupported || !strings.Contains(r.Message, "AWS KMS, the key store of node2") {
		t.Errorf("CreateKey = %v", err)
	}
	k.Sharing.Nodes = []string{"n1"}
	if _, err := f.service.CreateKey(ctx, as("admin"), k); err != nil {
		t.Errorf("CreateKey on the other node = %v", err)
	}
}

// No node has received the fixture's key. As with an adopted key, nothing shows that they can import.
func TestFirstImportIntoAWSKMSWarns(t *testing.T) {
	f := build(t)
	k := spec("release")
	k.Sharing = &authority.SharingSpec{NoEscrow: true}
	if _, err := f.service.CreateKey(ctx, as("admin"), k); err != nil {
		t.Fatal(err)
	}
	for _, n := range f.ledger.View().Nodes() {
		f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: hsm.DriverAWSKMS})
	}
	r, err := f.service.Replace(ctx, as("admin"), authority.ReplaceSpec{Key: "release", Reason: "keyCompromise"})
	if got := f.ledger.View().Version("release", 1).State; err != nil || got != lifecycle.Compromised {
		t.Fatalf("version 1 is %s, and Replace returned %v", got, err)
	}
	if got := strings.Join(r.Warnings, "\n"); !strings.Contains(got, "this only revokes release, unless") {
		t.Errorf("warnings of Replace = %q", got)
	}
	f.ledger.Must(t, &command.Revoke{Key: "release", Versions: []uint64{2}, Reason: lifecycle.Superseded})
	r, err = f.service.RotateKey(ctx, as("admin"), "release", nil)
	if got := strings.Join(r.Warnings, "\n"); err != nil || !strings.Contains(got, "kms:ImportKeyMaterial") {
		t.Errorf("RotateKey = %v, with the warnings %q", err, got)
	}
}
