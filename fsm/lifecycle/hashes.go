package lifecycle

import (
	"fmt"
	"slices"
)

// Hashes lists the supported hash functions.
var Hashes = []Hash{SHA256, SHA384, SHA512}

// HashOfSize returns the hash function whose digests have n bytes, or NoHash.
func HashOfSize(n int) Hash {
	for _, h := range Hashes {
		if h.Size() == n {
			return h
		}
	}
	return NoHash
}

// DigestHashes returns the hash functions whose digests a key with this algorithm can sign. The
// caller must not modify the result.
func (a Algorithm) DigestHashes() []Hash {
	switch a {
	case ES256, ES384, RS256:
		return Hashes
	case PS256:
		return []Hash{SHA256}
	}
	return nil
}

// DigestHashes returns the hash functions whose digests the policy allows for a key with the
// algorithm alg. The caller must not modify the result.
func (p Policy) DigestHashes(alg Algorithm) []Hash {
	if len(p.Hashes) > 0 {
		return p.Hashes
	}
	return alg.DigestHashes()
}

func (p Policy) checkHashes(purpose Purpose, alg Algorithm) error {
	if len(p.Hashes) > 0 && (!purpose.SignsBytes() || alg.SignsMessages()) {
		return fmt.Errorf("policy hashes: a %s key with %s does not sign digests; remove the field", purpose, alg)
	}
	for i, h := range p.Hashes {
		if !slices.Contains(alg.DigestHashes(), h) {
			return fmt.Errorf("policy hashes: %s does not support %q; choose from %v", alg, short(string(h)), alg.DigestHashes())
		}
		if slices.Contains(p.Hashes[:i], h) {
			return fmt.Errorf("policy hashes lists %s twice", h)
		}
	}
	return nil
}

// losesHashes reports whether old allows a hash function that p rejects.
func (p Policy) losesHashes(old Policy) bool {
	allowed := old.Hashes
	if len(allowed) == 0 {
		allowed = Hashes
	}
	return len(p.Hashes) > 0 && len(Intersect(allowed, p.Hashes)) < len(allowed)
}
