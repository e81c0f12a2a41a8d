package identity

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"errors"
)

// derSequence is the first byte of everything that X.509 signs.
const derSequence = 0x30

// SignMessage signs the SHA-256 of a message with the CA's key. It rejects messages that could be
// a certificate or a CRL.
func (a *Authority) SignMessage(message []byte) ([]byte, error) {
	if len(message) == 0 || message[0] == derSequence {
		return nil, errors.New("a message for the CA key must start with a text prefix")
	}
	digest := sha256.Sum256(message)
	return ecdsa.SignASN1(rand.Reader, a.private, digest[:])
}
