package daemon

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// adoptingToken is a key store that has no key pairs of its own.
type adoptingToken struct {
	hsm.KeyStore
	hsm.Custodian
	locateErr error
}

func (adoptingToken) Inventory(context.Context) ([]hsm.Object, error) { return nil, nil }

func (k adoptingToken) Locate(context.Context, hsm.Ref) (hsm.Object, error) {
	return hsm.Object{}, k.locateErr
}

func TestIdentityRepairLooksForAdoptedKeys(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.Genesis(t, l, "n1")
	spki, intent := []byte("public key"), command.Intent{Node: l.NodeID(), CKAID: ledgertest.CKAID("adopted")}
	hash := sha256.Sum256(spki)
	kid := base64.RawURLEncoding.EncodeToString(hash[:])
	l.Must(t, &command.CreateKey{Name: "adopted", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "o", Reason: "r",
		Sharing: &command.Sharing{Provenance: lifecycle.Adopted, Object: "pkcs11:id=%07", SPKI: spki, KID: kid},
		Policy:  lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256), Instances: []command.Intent{intent}})
	l.Must(t, &command.BindInstance{Key: "adopted", Version: 1, Node: intent.Node, CKAID: intent.CKAID, SPKI: spki, KID: kid, Driver: "soft"})

	// The state still lists the key as ready, because the node has not taken an inventory since.
	for _, tc := range []struct{ locateErr, want error }{
		{nil, nil},
		{hsm.ErrNotFound, errKeyPairsGone},
		{hsm.ErrUnavailable, hsm.ErrUnavailable},
	} {
		if err := checkKeyPairsPresent(t.Context(), adoptingToken{locateErr: tc.locateErr}, l.View(), l.NodeID()); !errors.Is(err, tc.want) {
			t.Errorf("if Locate returns %v: got %v, want %v", tc.locateErr, err, tc.want)
		}
	}
}
