package lifecycle

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"math/big"
)

// CertificateSignedBy reports whether a certificate has a valid signature by the public key in
// spki, which is of the algorithm alg. Apply calls it, so it does not use crypto/x509, whose
// parser changes between Go releases.
func CertificateSignedBy(der []byte, alg Algorithm, spki []byte) bool {
	tbs, signature := splitBitString(der, 2) // after tbsCertificate and signatureAlgorithm
	_, public := splitBitString(spki, 1)     // after algorithm
	if signature == nil || public == nil {
		return false
	}
	digest := sha256.Sum256(tbs)
	switch alg {
	case ES256:
		return verifyECDSA(elliptic.P256(), public, digest[:], signature)
	case ES384:
		digest := sha512.Sum384(tbs)
		return verifyECDSA(elliptic.P384(), public, digest[:], signature)
	case EdDSA:
		return len(public) == ed25519.PublicKeySize && ed25519.Verify(public, tbs, signature)
	case RS256:
		key := readRSAKey(public)
		return key != nil && rsa.VerifyPKCS1v15(key, crypto.SHA256, digest[:], signature) == nil
	case PS256:
		key := readRSAKey(public)
		return key != nil && rsa.VerifyPSS(key, crypto.SHA256, digest[:], signature, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}) == nil
	}
	return false
}

// splitBitString reads a SEQUENCE of n SEQUENCEs and a BIT STRING. It returns the encoding of the
// first element and the bits, or nils if der has another structure.
func splitBitString(der []byte, n int) (first, bits []byte) {
	outer, rest, err := readTagged(der, derSequence)
	if err != nil || len(rest) > 0 {
		return nil, nil
	}
	rest = outer.content
	for i := range n {
		var e element
		if e, rest, err = readTagged(rest, derSequence); err != nil {
			return nil, nil
		}
		if i == 0 {
			first = e.whole
		}
	}
	e, rest, err := readTagged(rest, derBitString)
	if err != nil || len(rest) > 0 || len(e.content) < 2 || e.content[0] != 0 {
		return nil, nil
	}
	return first, e.content[1:]
}

func verifyECDSA(curve elliptic.Curve, point, digest, signature []byte) bool {
	key, err := ecdsa.ParseUncompressedPublicKey(curve, point)
	r, s := readIntegerPair(signature)
	return err == nil && r != nil && ecdsa.Verify(key, digest, r, s)
}

// readRSAKey reads an RSAPublicKey (RFC 8017, appendix A.1.1). It returns nil for unusual
// parameters, which Go releases treat differently.
func readRSAKey(der []byte) *rsa.PublicKey {
	n, e := readIntegerPair(der)
	if n == nil || n.BitLen() < 2048 || n.BitLen() > 8192 || n.Bit(0) == 0 || e.BitLen() < 2 || e.BitLen() > 31 || e.Bit(0) == 0 {
		return nil
	}
	return &rsa.PublicKey{N: n, E: int(e.Int64())}
}

// readIntegerPair reads a SEQUENCE of two non-negative INTEGERs, or returns nils.
func readIntegerPair(der []byte) (a, b *big.Int) {
	outer, rest, err := readTagged(der, derSequence)
	if err != nil || len(rest) > 0 {
		return nil, nil
	}
	rest = outer.content
	var pair [2]*big.Int
	for i := range pair {
		var e element
		if e, rest, err = readTagged(rest, derInteger); err != nil || len(e.content) == 0 || e.content[0] >= 0x80 {
			return nil, nil
		}
		pair[i] = new(big.Int).SetBytes(e.content)
	}
	if len(rest) > 0 {
		return nil, nil
	}
	return pair[0], pair[1]
}
