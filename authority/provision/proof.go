package provision

import (
	"context"
	"crypto"
	"crypto/rsa"
	_ "crypto/sha256" // for crypto.SHA256.New
	_ "crypto/sha512" // for crypto.SHA384.New
	"encoding/binary"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Proof is a proof of possession: the signature of the new key over proofInput.
type Proof struct {
	Signature []byte `cbor:"1,keyasint" json:"signature"`
}

// proofDomain is the prefix of every signed proof, so that a proof cannot be confused with
// a caller's signature. If it changes, proofs fail during a rolling upgrade.
const proofDomain = "chancery-pop/1"

// proofMessage returns the domain followed by each field with its length (4 bytes, big
// endian), so that two bindings never have the same message.
func proofMessage(clusterID string, b *command.BindInstance) []byte {
	m := []byte(proofDomain)
	for _, field := range [][]byte{[]byte(clusterID), []byte(b.Key), binary.BigEndian.AppendUint64(nil, b.Version), []byte(b.Node), b.SPKI} {
		m = binary.BigEndian.AppendUint32(m, uint32(len(field)))
		m = append(m, field...)
	}
	return m
}

// proofInput returns what the key store signs: the digest, or for EdDSA the message.
func proofInput(alg lifecycle.Algorithm, clusterID string, b *command.BindInstance) []byte {
	m := proofMessage(clusterID, b)
	var h crypto.Hash
	switch alg.Hash() {
	case lifecycle.SHA256:
		h = crypto.SHA256
	case lifecycle.SHA384:
		h = crypto.SHA384
	default:
		return m
	}
	d := h.New()
	d.Write(m)
	return d.Sum(nil)
}

// CheckProof is the leader's check of a binding. The public key must have the key's
// algorithm and size, the kid must be its thumbprint, and the signature must be valid for
// this cluster, key, version and node.
func CheckProof(k *lifecycle.Key, clusterID string, b *command.BindInstance, proof Proof) error {
	if k.ID != b.Key {
		return fmt.Errorf("check proof of possession: it is for key %s, not %s", b.Key, k.ID)
	}
	k = k.ForVersion(b.Version)
	if err := checkPublicKey(k, b.SPKI); err != nil {
		return fmt.Errorf("check proof of possession: %w", err)
	}
	kid, err := publish.Thumbprint(b.SPKI)
	if err != nil {
		return fmt.Errorf("check proof of possession: %w", err)
	}
	if kid != b.KID {
		return fmt.Errorf("check proof of possession: the kid is %s, the public key's thumbprint %s", b.KID, kid)
	}
	if err := hsm.VerifySignature(k.Alg, b.SPKI, proofInput(k.Alg, clusterID, b), proof.Signature); err != nil {
		return fmt.Errorf("check proof of possession: %w", err)
	}
	return nil
}

// checkPublicKey checks that a public key has the algorithm and size of the key.
func checkPublicKey(k *lifecycle.Key, spki []byte) error {
	pub, err := hsm.ParseSPKI(spki)
	if err != nil {
		return err
	}
	if err := hsm.CheckKey(k.Alg, pub); err != nil {
		return err
	}
	if key, ok := pub.(*rsa.PublicKey); ok && key.N.BitLen() != k.Bits {
		return fmt.Errorf("the modulus has %d bits, the key wants %d: %w", key.N.BitLen(), k.Bits, hsm.ErrMismatch)
	}
	return nil
}

// prove signs the proof and verifies it, so that a key store that signs wrongly is detected
// here.
func prove(ctx context.Context, store hsm.KeyStore, k *lifecycle.Key, locator hsm.Locator, clusterID string, b *command.BindInstance) (Proof, error) {
	sig, err := store.Sign(ctx, hsm.Ref{ID: hsm.ObjectID(b.CKAID), SPKI: b.SPKI, Alg: k.Alg, Locator: locator}, proofInput(k.Alg, clusterID, b))
	if err != nil {
		return Proof{}, fmt.Errorf("sign proof of possession: %w", err)
	}
	proof := Proof{Signature: sig}
	if err := CheckProof(k, clusterID, b, proof); err != nil {
		return Proof{}, err
	}
	return proof, nil
}
