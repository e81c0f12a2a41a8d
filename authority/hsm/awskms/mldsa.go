package awskms

import (
	"crypto/sha3"

	"filippo.io/mldsa"
)

// externalMu returns the message representative of pure ML-DSA with an empty context (FIPS 204,
// algorithms 2 and 7). Signing it gives a signature of the message, which can be longer than KMS
// accepts.
func externalMu(public *mldsa.PublicKey, message []byte) []byte {
	const size = 64         // of mu, and of the public key's hash
	h := sha3.NewSHAKE256() // its Write and Read never fail
	_, _ = h.Write(sha3.SumSHAKE256(public.Bytes(), size))
	_, _ = h.Write([]byte{0, 0}) // the message is not pre-hashed, and the context has length 0
	_, _ = h.Write(message)
	mu := make([]byte, size)
	_, _ = h.Read(mu)
	return mu
}
