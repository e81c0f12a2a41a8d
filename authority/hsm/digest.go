package hsm

import (
	"crypto"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// DigestInput returns the algorithm and input with which a key store signs a digest of any hash
// function in alg.DigestHashes.
//
// ECDSA uses the leftmost bits of a digest as an integer (FIPS 186-5 section 6.4.1), so truncating
// or left-padding it to the curve's size gives the same signature. Doing that here also works for
// devices that accept only one length.
func DigestInput(alg lifecycle.Algorithm, digest []byte) (lifecycle.Algorithm, []byte) {
	size := alg.Hash().Size()
	switch {
	case alg == lifecycle.RS256 && len(digest) == lifecycle.SHA384.Size():
		return lifecycle.RS384, digest
	case alg == lifecycle.RS256 && len(digest) == lifecycle.SHA512.Size():
		return lifecycle.RS512, digest
	case alg != lifecycle.ES256 && alg != lifecycle.ES384:
		return alg, digest
	case len(digest) < size:
		return alg, slices.Concat(make([]byte, size-len(digest)), digest)
	}
	return alg, digest[:size]
}

// CryptoHash converts h to the standard library's type. NoHash becomes 0.
func CryptoHash(h lifecycle.Hash) crypto.Hash {
	switch h {
	case lifecycle.SHA256:
		return crypto.SHA256
	case lifecycle.SHA384:
		return crypto.SHA384
	case lifecycle.SHA512:
		return crypto.SHA512
	}
	return 0
}

// DigestInfoPrefix returns the bytes that precede a digest in an RSASSA-PKCS1-v1_5 signature
// (RFC 8017 section 9.2, note 1), or nil for NoHash.
func DigestInfoPrefix(h lifecycle.Hash) []byte {
	var oid byte // the last arc of the hash function's OID
	switch h {
	case lifecycle.SHA256:
		oid = 1
	case lifecycle.SHA384:
		oid = 2
	case lifecycle.SHA512:
		oid = 3
	default:
		return nil
	}
	size := byte(h.Size())
	return []byte{0x30, 17 + size, 0x30, 0x0d, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, oid, 0x05, 0x00, 0x04, size}
}
