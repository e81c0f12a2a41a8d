package store

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRestoreRequiresSameHistory(t *testing.T) {
	admin, stranger := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32)), ed25519.NewKeyFromSeed(bytes.Repeat([]byte{2}, 32))
	spki := func(key ed25519.PrivateKey) []byte {
		der, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	begin := func(named, signer ed25519.PrivateKey, signedEpoch uint64) []byte {
		c := &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Statement: command.EpochStatementPrefix(fsmtest.ClusterID, signedEpoch)}
		if signer != nil {
			c.SPKI, c.Signature = spki(named), ed25519.Sign(signer, []byte(c.Statement))
		}
		return fsmtest.Encode(20, c)
	}
	hash := sha256.Sum256(spki(admin))
	common := append(fsmtest.Script(1), fsmtest.Encode(2, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ops", Kind: lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}, Certs: []string{hex.EncodeToString(hash[:])}}}))
	revoke, key := fsmtest.Encode(3, &command.Revoke{Key: fsmtest.KeyName(1), Reason: lifecycle.KeyCompromise}), fsmtest.CreateKey

	for name, tc := range map[string]struct {
		entries [][]byte
		want    error
	}{
		"extends the log":              {[][]byte{revoke, key(4), key(5)}, nil},
		"omits the revocation":         {[][]byte{key(4), key(5), key(6), key(7)}, state.ErrDiscontinuous},
		"forks after the revocation":   {[][]byte{revoke, key(5), key(6)}, state.ErrDiscontinuous},
		"signed epoch":                 {[][]byte{revoke, begin(admin, admin, 2)}, nil},
		"signed epoch, no revocation":  {[][]byte{begin(admin, admin, 2)}, state.ErrDiscontinuous},
		"unsigned epoch":               {[][]byte{revoke, key(4), begin(nil, nil, 2)}, state.ErrDiscontinuous},
		"epoch signed by a stranger":   {[][]byte{revoke, begin(stranger, stranger, 2)}, state.ErrDiscontinuous},
		"epoch with a wrong signature": {[][]byte{revoke, begin(admin, stranger, 2)}, state.ErrDiscontinuous},
		"signature for another epoch":  {[][]byte{revoke, begin(admin, admin, 3)}, state.ErrDiscontinuous},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, t.TempDir(), Options{})
			apply(t, s, batch(1, slices.Concat(common, [][]byte{revoke, key(4)})))
			_, replaced, err := s.Restore(bytes.NewReader(taken(t, slices.Concat(common, tc.entries))))
			if !errors.Is(err, tc.want) || replaced != (tc.want == nil) {
				t.Errorf("replaced = %v, err = %v, want %v", replaced, err, tc.want)
			}
			if got := s.View().Version(fsmtest.KeyName(1), 1).State; got != lifecycle.Compromised {
				t.Errorf("the compromised version is %s", got)
			}
		})
	}
}
