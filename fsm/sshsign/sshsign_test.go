package sshsign_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
)

func TestSignerReturnsKeyWithSPKIHash(t *testing.T) {
	p256, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []crypto.Signer{p256, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))} {
		signature, err := sshsign.SignWith(key, "test", []byte("message"))
		if err != nil {
			t.Fatal(err)
		}
		spki, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			t.Fatal(err)
		}
		want := sha256.Sum256(spki)
		if got, err := sshsig.Signer("test", []byte("message"), signature); err != nil || got.SPKIHash() != hex.EncodeToString(want[:]) {
			t.Errorf("%T: got key %s and error %v, want key %x", key, got.SPKIHash(), err, want)
		}
		if _, err := sshsig.Signer("test", []byte("other"), signature); !errors.Is(err, sshsig.ErrSignature) {
			t.Errorf("%T: got %v for another message", key, err)
		}
	}
}
