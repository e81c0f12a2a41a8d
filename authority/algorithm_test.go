package authority_test

import (
	"fmt"
	"strings"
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

// The fixture's key is dealt. For its next version, that is the same as an adopted one.
func TestSharedKeyThatNoNodeCanReceive(t *testing.T) {
	for _, tc := range []struct {
		alg    lifecycle.Algorithm
		driver string
		nodes  int    // that have the driver, of two
		want   string // in the warning of a replacement
	}{
		{lifecycle.MLDSA65, hsm.DriverPKCS11, 2, "cannot be shared or imported with PKCS#11"},
		{lifecycle.MLDSA65, hsm.DriverAWSKMS, 2, "AWS KMS"},
		{lifecycle.EdDSA, hsm.DriverAWSKMS, 2, "AWS KMS"},
		{lifecycle.EdDSA, hsm.DriverAWSKMS, 1, ""},
		{lifecycle.ES256, hsm.DriverAWSKMS, 1, ""},
		{lifecycle.ES256, hsm.DriverPKCS11, 2, ""},
	} {
		t.Run(fmt.Sprint(tc.alg, " on ", tc.nodes, " ", tc.driver), func(t *testing.T) {
			f := build(t)
			shared := spec("ci")
			shared.Alg, shared.Custody, shared.Sharing = string(tc.alg), string(lifecycle.Shared), &authority.SharingSpec{NoEscrow: true}
			if _, err := f.service.CreateKey(ctx, as("admin"), shared); err != nil {
				t.Fatal(err)
			}
			for _, n := range f.ledger.View().Nodes()[:tc.nodes] {
				f.ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: tc.driver})
			}
			r, err := f.service.Replace(ctx, as("admin"), authority.ReplaceSpec{Key: "ci", Reason: "keyCompromise"})
			if got := f.ledger.View().Version("ci", 1).State; err != nil || got != lifecycle.Compromised {
				t.Fatalf("version 1 is %s, and Replace returned %v", got, err)
			}
			if got := strings.Join(r.Warnings, "\n"); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("warnings = %q, want %q", got, tc.want)
			}
			f.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{2}, Reason: lifecycle.Superseded})
			if _, err := f.service.RotateKey(ctx, as("admin"), "ci", nil); tc.want != "" {
				code(t, err, "unsupported")
			} else if err != nil {
				t.Errorf("RotateKey = %v", err)
			}
		})
	}
}
