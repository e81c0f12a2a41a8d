package signing_test

import (
	"context"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestFullDiskAllowsOnlyRevocationData(t *testing.T) {
	f := build(t)
	f.create("corp", lifecycle.ForCertificate, lifecycle.ES256, nil)
	errFull := errors.New("the disk is full")
	var space error
	f.signer.CheckSpace = func() error { return space }
	structure := func(revocationData bool) signing.Structure {
		return signing.Structure{RevocationData: revocationData,
			Make: func(signing.Authorization) ([]byte, error) { return []byte("tbs"), nil },
			Record: func(context.Context, []byte) (uint64, error) {
				space = errFull // between the signature and its release
				return 0, nil
			}}
	}
	for _, when := range []string{"release", "admission"} {
		if _, err := f.signer.SignAsNode(t.Context(), f.request("corp"), 1, structure(false)); !errors.Is(err, errFull) {
			t.Errorf("%s of the cluster's own certificate: %v", when, err)
		}
	}
	if _, err := f.sign(signing.Input{Message: []byte("message")}); !errors.Is(err, errFull) {
		t.Errorf("signature: %v", err)
	}
	if _, err := f.signer.SignAsNode(t.Context(), f.request("corp"), 1, structure(true)); err != nil {
		t.Errorf("CRL: %v", err)
	}
	f.ledger.TakeLease("expired")
	if _, err := f.signer.SignAsNode(t.Context(), f.request("corp"), 1, structure(true)); !errors.Is(err, ledger.ErrNoLease) {
		t.Errorf("CRL without a lease: %v", err)
	}
}
