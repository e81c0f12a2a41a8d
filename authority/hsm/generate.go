package hsm

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"fmt"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// GenerateInMemory generates a private key outside any key store. bits only applies to RSA.
func GenerateInMemory(alg lifecycle.Algorithm, bits int) (crypto.Signer, error) {
	if params, ok := userinput.MLDSAParameters(alg); ok {
		return mldsa.GenerateKey(params)
	}
	switch alg {
	case lifecycle.ES256:
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case lifecycle.ES384:
		return ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case lifecycle.EdDSA:
		_, private, err := ed25519.GenerateKey(rand.Reader)
		return private, err
	case lifecycle.RS256, lifecycle.PS256:
		return rsa.GenerateKey(rand.Reader, bits)
	}
	return nil, fmt.Errorf("%q: %w", string(alg), ErrUnsupported)
}
