package sshsig

import (
	"crypto/sha256"
	"encoding/hex"
)

// Signer verifies an armored signature with the key that it contains, and returns that key. The
// caller must decide whether to trust the key.
func Signer(namespace string, message, armored []byte) (Key, error) {
	key, err := ClaimedSigner(armored)
	if err != nil {
		return Key{}, err
	}
	if err := Verify(key, namespace, message, armored); err != nil {
		return Key{}, err
	}
	return key, nil
}

// ClaimedSigner returns the key that an armored signature contains, without verifying anything.
func ClaimedSigner(armored []byte) (Key, error) {
	blob, err := unarmor(armored)
	if err != nil {
		return Key{}, err
	}
	s, err := parseSignature(blob)
	if err != nil {
		return Key{}, err
	}
	return ParseKey(s.key)
}

// The DER that precedes the public point in a SubjectPublicKeyInfo (RFC 8410 and RFC 5480).
const (
	spkiEd25519 = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"
	spkiP256    = "\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00"
)

// SPKIHash returns the hex SHA-256 of the key's SubjectPublicKeyInfo, which identifies nodes and
// client certificates. It returns "" for a FIDO key, which cannot be either.
func (k Key) SPKIHash() string {
	var prefix string
	switch k.kind {
	case Ed25519:
		prefix = spkiEd25519
	case ECDSA:
		prefix = spkiP256
	default:
		return ""
	}
	sum := sha256.Sum256([]byte(prefix + k.point))
	return hex.EncodeToString(sum[:])
}
