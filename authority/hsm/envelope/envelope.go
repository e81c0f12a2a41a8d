// Package envelope encrypts a private key for the holder of an RSA key. The same format
// carries a key between tokens, from a file into a token, and into escrow.
//
// An envelope is a fresh AES-256 key under RSA-OAEP, followed by the PKCS#8 private key under
// AES-KWP (RFC 5649). This is the layout of CKM_RSA_AES_KEY_WRAP, and openssl can open it.
// OAEP uses SHA-1 because SoftHSM accepts no other hash; OAEP does not rely on collision
// resistance.
//
// An envelope does not authenticate its sender. A recipient must compare the key inside with
// the public key that it expects.
package envelope

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"

	pqx509 "filippo.io/mldsa/x509"
	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"
)

const (
	// MinRecipientBits and MaxRecipientBits limit the modulus of a recipient's key.
	MinRecipientBits = 2048
	MaxRecipientBits = 8192

	// MaxSize is the size limit of an envelope in bytes. It fits an RSA-4096 key sealed for the
	// largest recipient.
	MaxSize = 4096

	// AESKeySize is the size in bytes of the key that wraps the private key.
	AESKeySize = 32

	kwpBlock   = 8
	minWrapped = kwp.MinWrapSize + kwpBlock
)

// ErrOpen is returned for every envelope that does not decrypt. It does not reveal which step
// failed.
var ErrOpen = errors.New("the envelope is damaged or was encrypted for another key")

// ParseRecipient parses the DER SubjectPublicKeyInfo of a transport key or escrow key.
func ParseRecipient(spki []byte) (*rsa.PublicKey, error) {
	parsed, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return nil, fmt.Errorf("parse recipient key: %w", err)
	}
	pub, ok := parsed.(*rsa.PublicKey)
	if !ok {
		return nil, errors.New("the recipient key must be an RSA key")
	}
	if bits := pub.N.BitLen(); bits < MinRecipientBits || bits > MaxRecipientBits {
		return nil, fmt.Errorf("the recipient key must have %d to %d bits, got %d", MinRecipientBits, MaxRecipientBits, bits)
	}
	if pub.E < 3 || pub.E%2 == 0 || pub.N.Bit(0) == 0 {
		return nil, errors.New("the recipient key has an invalid RSA modulus or exponent")
	}
	return pub, nil
}

// Seal encrypts key for the recipient, which is a DER SubjectPublicKeyInfo.
func Seal(recipient []byte, key crypto.Signer) ([]byte, error) {
	pub, err := ParseRecipient(recipient)
	if err != nil {
		return nil, err
	}
	pkcs8, err := pqx509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode private key: %w", err)
	}
	defer clear(pkcs8)
	aesKey := make([]byte, AESKeySize)
	rand.Read(aesKey)
	defer clear(aesKey)

	encryptedAES, err := rsa.EncryptOAEP(sha1.New(), rand.Reader, pub, aesKey, nil)
	if err != nil {
		return nil, fmt.Errorf("encrypt AES key: %w", err)
	}
	cipher, err := kwp.NewKWP(aesKey)
	if err != nil {
		return nil, err
	}
	wrapped, err := cipher.Wrap(pkcs8)
	if err != nil {
		return nil, fmt.Errorf("wrap private key: %w", err)
	}
	return append(encryptedAES, wrapped...), nil
}

// Open decrypts an envelope with the recipient's private key.
func Open(recipient *rsa.PrivateKey, envelope []byte) (crypto.Signer, error) {
	encryptedAES, wrapped, err := Split(&recipient.PublicKey, envelope)
	if err != nil {
		return nil, err
	}
	aesKey, err := rsa.DecryptOAEP(sha1.New(), nil, recipient, encryptedAES, nil)
	if err != nil {
		return nil, ErrOpen
	}
	defer clear(aesKey)
	return Unwrap(aesKey, wrapped)
}

// Split returns the two parts of an envelope, for a token that decrypts them in two calls.
func Split(recipient *rsa.PublicKey, envelope []byte) (encryptedAES, wrapped []byte, err error) {
	n := recipient.Size()
	if len(envelope) < n+minWrapped || len(envelope) > MaxSize || (len(envelope)-n)%kwpBlock != 0 {
		return nil, nil, ErrOpen
	}
	return envelope[:n], envelope[n:], nil
}

// Unwrap decrypts the second part of an envelope with the AES key from the first.
func Unwrap(aesKey, wrapped []byte) (crypto.Signer, error) {
	cipher, err := kwp.NewKWP(aesKey)
	if err != nil {
		return nil, ErrOpen
	}
	pkcs8, err := cipher.Unwrap(wrapped)
	if err != nil {
		return nil, ErrOpen
	}
	defer clear(pkcs8)
	// SoftHSM pads the key before it wraps it, and pqx509 rejects trailing bytes.
	var der asn1.RawValue
	if _, err := asn1.Unmarshal(pkcs8, &der); err != nil {
		return nil, ErrOpen
	}
	parsed, err := pqx509.ParsePKCS8PrivateKey(der.FullBytes)
	key, ok := parsed.(crypto.Signer)
	if err != nil || !ok {
		return nil, ErrOpen
	}
	return key, nil
}
