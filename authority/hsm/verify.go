package hsm

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"sync"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// VerifySignature verifies a signature over input (a digest of exactly alg.Hash().Size()
// bytes, or the message itself if alg.SignsMessages) with the public key in spki. It returns
// ErrSignature if the signature is wrong, ErrInput if input has the wrong length, and
// ErrMismatch if spki is not a key for alg. ECDSA signatures must be strict DER, and PSS
// salts must have the length of the hash.
func VerifySignature(alg lifecycle.Algorithm, spki, input, sig []byte) error {
	if err := CheckInput(alg, input); err != nil {
		return err
	}
	pub, err := parsedKeys.Get(spki)
	if err != nil {
		return err
	}
	if err := CheckKey(alg, pub); err != nil {
		return err
	}
	if !verifies(alg, pub, input, sig) {
		return fmt.Errorf("verify %s: %w", alg, ErrSignature)
	}
	return nil
}

func verifies(alg lifecycle.Algorithm, pub crypto.PublicKey, input, sig []byte) bool {
	switch key := pub.(type) {
	case *ecdsa.PublicKey:
		return ecdsa.VerifyASN1(key, input, sig)
	case ed25519.PublicKey:
		return ed25519.Verify(key, input, sig)
	case *mldsa.PublicKey:
		return mldsa.Verify(key, input, sig, nil) == nil
	case *rsa.PublicKey:
		if alg == lifecycle.PS256 {
			return rsa.VerifyPSS(key, crypto.SHA256, input, sig, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}) == nil
		}
		return rsa.VerifyPKCS1v15(key, CryptoHash(alg.Hash()), input, sig) == nil
	}
	return false
}

// CheckInput refuses input that alg cannot sign. Drivers call it before they use the device,
// because PKCS#11 libraries sign digests of any length, even empty ones.
func CheckInput(alg lifecycle.Algorithm, input []byte) error {
	switch want := alg.Hash().Size(); {
	case want != 0 && len(input) != want:
		return fmt.Errorf("%s signs a digest of %d bytes, not %d: %w", alg, want, len(input), ErrInput)
	case want == 0 && !alg.SignsMessages():
		return fmt.Errorf("%q: %w", string(alg), ErrUnsupported)
	case len(input) > alg.MaxMessageBytes():
		return fmt.Errorf("%s signs at most %d bytes at once, not %d: sign a digest: %w", alg, alg.MaxMessageBytes(), len(input), ErrInput)
	}
	return nil
}

// CheckKey refuses a public key that does not match alg.
func CheckKey(alg lifecycle.Algorithm, pub crypto.PublicKey) error {
	fits := false
	switch key := pub.(type) {
	case *ecdsa.PublicKey:
		fits = alg == lifecycle.ES256 && key.Curve == elliptic.P256() ||
			alg == lifecycle.ES384 && key.Curve == elliptic.P384()
	case ed25519.PublicKey:
		fits = alg == lifecycle.EdDSA
	case *mldsa.PublicKey:
		fits = string(alg) == key.Parameters().String()
	case *rsa.PublicKey:
		fits = alg.KeyAlgorithm().IsRSA()
	}
	if !fits {
		return fmt.Errorf("%s is not an algorithm of this public key (%T): %w", alg, pub, ErrMismatch)
	}
	return nil
}

// ParseSPKI reads a DER SubjectPublicKeyInfo (RFC 5280 section 4.1.2.7) of a supported type:
// P-256, P-384, Ed25519, ML-DSA, or RSA with 2048 to 4096 bits and exponent 65537. It accepts only
// the canonical encoding, because the bytes identify the key.
func ParseSPKI(spki []byte) (crypto.PublicKey, error) {
	// x509 returns an Ed25519 key as a part of its input. The key may be used longer than the
	// caller's buffer, so copy it.
	pub, err := pqx509.ParsePKIXPublicKey(bytes.Clone(spki))
	if err != nil {
		return nil, fmt.Errorf("parse public key: %w", err)
	}
	if err := checkPublic(pub); err != nil {
		return nil, err
	}
	canonical, err := pqx509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("encode public key: %w", err)
	}
	if !bytes.Equal(canonical, spki) {
		return nil, fmt.Errorf("parse public key: encoding is not canonical DER: %w", ErrMismatch)
	}
	return pub, nil
}

func checkPublic(pub crypto.PublicKey) error {
	switch key := pub.(type) {
	case *ecdsa.PublicKey:
		if key.Curve != elliptic.P256() && key.Curve != elliptic.P384() {
			return fmt.Errorf("curve %s: %w", key.Curve.Params().Name, ErrUnsupported)
		}
	case ed25519.PublicKey, *mldsa.PublicKey:
	case *rsa.PublicKey:
		if bits := key.N.BitLen(); bits < lifecycle.MinRSABits || bits > lifecycle.MaxRSABits {
			return fmt.Errorf("RSA modulus of %d bits: %w", bits, ErrUnsupported)
		}
		if key.E != rsaExponent {
			return fmt.Errorf("RSA exponent %d: %w", key.E, ErrUnsupported)
		}
	default:
		return fmt.Errorf("public key %T: %w", pub, ErrUnsupported)
	}
	return nil
}

// rsaExponent is the only public exponent that is made and accepted.
const rsaExponent = 65537

// MarshalSPKI is the inverse of ParseSPKI.
func MarshalSPKI(pub crypto.PublicKey) ([]byte, error) {
	if err := checkPublic(pub); err != nil {
		return nil, err
	}
	der, err := pqx509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("encode public key: %w", err)
	}
	return der, nil
}

// parsedKeys are the keys of signatures that VerifySignature has verified.
var parsedKeys = KeyCache{Parse: ParseSPKI}

// KeyCache keeps parsed public keys. For ECDSA, parsing takes a tenth of the time of a
// verification.
type KeyCache struct {
	Parse func(spki []byte) (crypto.PublicKey, error)

	mu sync.RWMutex
	// keys are found by the SHA-256 of their SPKI, not by its address, because each request
	// reads the SPKI from the database again. Guarded by mu.
	keys map[[sha256.Size]byte]crypto.PublicKey
}

// keyCacheMax limits the cache. A node uses a few hundred instances.
const keyCacheMax = 1024

// Get returns the key in spki, parsed.
func (c *KeyCache) Get(spki []byte) (crypto.PublicKey, error) {
	sum := sha256.Sum256(spki)
	c.mu.RLock()
	pub, ok := c.keys[sum]
	c.mu.RUnlock()
	if ok {
		return pub, nil
	}
	pub, err := c.Parse(spki)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys == nil {
		c.keys = make(map[[sha256.Size]byte]crypto.PublicKey)
	}
	if len(c.keys) >= keyCacheMax {
		for victim := range c.keys { // map order is random enough
			delete(c.keys, victim)
			break
		}
	}
	c.keys[sum] = pub
	return pub, nil
}

// Digest returns what an algorithm signs for a message: its hash, or the message itself if
// alg.SignsMessages.
func Digest(alg lifecycle.Algorithm, message []byte) []byte {
	switch alg.Hash() {
	case lifecycle.SHA256:
		sum := sha256.Sum256(message)
		return sum[:]
	case lifecycle.SHA384:
		sum := sha512.Sum384(message)
		return sum[:]
	case lifecycle.SHA512:
		sum := sha512.Sum512(message)
		return sum[:]
	}
	return message
}
