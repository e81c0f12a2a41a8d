package lifecycle

import "fmt"

// Algorithm is the JOSE name of a signature algorithm (RFC 7518, RFC 8037, RFC 9964).
type Algorithm string

const (
	ES256 Algorithm = "ES256" // ECDSA P-256 with SHA-256
	ES384 Algorithm = "ES384" // ECDSA P-384 with SHA-384
	EdDSA Algorithm = "EdDSA" // Ed25519, signs the message itself
	RS256 Algorithm = "RS256" // RSASSA-PKCS1-v1_5 with SHA-256
	PS256 Algorithm = "PS256" // RSASSA-PSS with SHA-256, salt length = hash length

	// Pure ML-DSA (FIPS 204) with an empty context. It signs the message itself. From Format 6 on.
	MLDSA44 Algorithm = "ML-DSA-44"
	MLDSA65 Algorithm = "ML-DSA-65"
	MLDSA87 Algorithm = "ML-DSA-87"
)

// RS384 and RS512 describe a signature that an RS256 key makes over a longer digest. No key has
// them as its algorithm.
const (
	RS384 Algorithm = "RS384"
	RS512 Algorithm = "RS512"
)

// Algorithms lists the supported algorithms in the order of the documentation.
var Algorithms = []Algorithm{ES256, ES384, EdDSA, RS256, PS256, MLDSA44, MLDSA65, MLDSA87}

// Hash is the name of the digest that an algorithm signs.
type Hash string

const (
	NoHash Hash = "" // see SignsMessages
	SHA256 Hash = "SHA-256"
	SHA384 Hash = "SHA-384"
	SHA512 Hash = "SHA-512"
)

// Size returns the length of the digest in bytes; 0 for NoHash.
func (h Hash) Size() int {
	switch h {
	case SHA256:
		return 32
	case SHA384:
		return 48
	case SHA512:
		return 64
	}
	return 0
}

// Hash returns the digest that the algorithm signs.
func (a Algorithm) Hash() Hash {
	switch a {
	case ES256, RS256, PS256:
		return SHA256
	case ES384, RS384:
		return SHA384
	case RS512:
		return SHA512
	}
	return NoHash
}

// IsRSA reports whether keys of the algorithm have a modulus size.
func (a Algorithm) IsRSA() bool { return a == RS256 || a == PS256 }

// Describe returns the algorithm's name for a message, with the key size if it has one.
func (a Algorithm) Describe(bits int) string {
	if bits != 0 {
		return fmt.Sprintf("%s (%d bits)", a, bits)
	}
	return string(a)
}

// IsMLDSA reports whether the algorithm is one of the ML-DSA parameter sets.
func (a Algorithm) IsMLDSA() bool { return a == MLDSA44 || a == MLDSA65 || a == MLDSA87 }

// SignsMessages reports whether the algorithm signs whole messages, and never digests.
func (a Algorithm) SignsMessages() bool { return a == EdDSA || a.IsMLDSA() }

// MaxMessageBytes returns the size limit of a message that is sent to a node for signing or
// verification. ML-DSA has a high limit, because its callers cannot send a digest instead.
func (a Algorithm) MaxMessageBytes() int {
	if a.IsMLDSA() {
		return MaxMLDSAMessageBytes
	}
	return 64 << 10
}

// MaxMLDSAMessageBytes keeps a message within one frame to the key store's process.
const MaxMLDSAMessageBytes = 48 << 20

// KeyAlgorithm returns the algorithm of the keys that make signatures with a.
func (a Algorithm) KeyAlgorithm() Algorithm {
	if a == RS384 || a == RS512 {
		return RS256
	}
	return a
}

// Limits of an RSA modulus, in bits. SP 800-131A allows no fewer than 2048. With more than
// 4096, HSMs are too slow.
const (
	MinRSABits     = 2048
	MaxRSABits     = 4096
	DefaultRSABits = 3072
	rsaStep        = 256
)

// CheckAlgorithm refuses algorithms that verifiers of such signatures do not support.
func (p Purpose) CheckAlgorithm(a Algorithm) error {
	if a.IsMLDSA() && p != ForArtifact && !p.SignsTokens() {
		return fmt.Errorf("%s is only for artifact, token and assertion keys, because Chancery cannot create X.509 or SSH certificates with it: choose ES256 or ES384", a)
	}
	if p == ForSSH && a == PS256 {
		return fmt.Errorf("OpenSSH knows no %s: choose ES256, ES384, EdDSA or RS256", a)
	}
	if p == ForTimestamp && (a == EdDSA || a == PS256) {
		return fmt.Errorf("clients verify no timestamps with %s: choose ES256, ES384 or RS256", a)
	}
	return nil
}

// CheckAlgorithm validates an algorithm and its modulus size. bits must be 0 except for RSA.
func CheckAlgorithm(a Algorithm, bits int) error {
	switch a {
	case ES256, ES384, EdDSA:
		if bits != 0 {
			return fmt.Errorf("%s has no --bits: its curve fixes the size", a)
		}
		return nil
	case MLDSA44, MLDSA65, MLDSA87:
		if bits != 0 {
			return fmt.Errorf("%s has no --bits: its name fixes the size", a)
		}
		return nil
	case RS256, PS256:
		if bits < MinRSABits || bits > MaxRSABits || bits%rsaStep != 0 {
			return fmt.Errorf("%s needs 2048 to 4096 bits in steps of 256, not %d", a, bits)
		}
		return nil
	case "":
		return fmt.Errorf("no algorithm: choose one of %v", Algorithms)
	}
	return fmt.Errorf("unknown algorithm %q: choose one of %v", string(a), Algorithms)
}
