package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
)

// VersionAlgorithm is the algorithm of a key's versions from Since until the next VersionAlgorithm.
type VersionAlgorithm struct {
	Since uint64    `cbor:"1,keyasint"`
	Alg   Algorithm `cbor:"2,keyasint"`
	Bits  int       `cbor:"3,keyasint,omitempty"`
}

// ForVersion returns k with the Alg and Bits of one version. The caller must not store the result.
func (k *Key) ForVersion(number uint64) *Key {
	if k == nil {
		return nil
	}
	for _, a := range slices.Backward(k.Algorithms) {
		if a.Since > number {
			continue
		}
		if a.Alg == k.Alg && a.Bits == k.Bits {
			break
		}
		other := *k
		other.Alg, other.Bits = a.Alg, a.Bits
		return &other
	}
	return k
}

// SetNewestAlgorithm records the algorithm of version k.Newest.
func (k *Key) SetNewestAlgorithm(alg Algorithm, bits int) {
	if last := k.ForVersion(k.Newest); last.Alg == alg && last.Bits == bits {
		return
	}
	if len(k.Algorithms) == 0 {
		k.Algorithms = []VersionAlgorithm{{1, k.Alg, k.Bits}}
	}
	k.Algorithms = append(slices.Clip(k.Algorithms), VersionAlgorithm{k.Newest, alg, bits})
}

// AllAlgorithms returns the algorithms of all versions, starting with k.Alg.
func (k *Key) AllAlgorithms() []Algorithm {
	all := []Algorithm{k.Alg}
	for _, a := range k.Algorithms {
		if !slices.Contains(all, a.Alg) {
			all = append(all, a.Alg)
		}
	}
	return all
}

// CheckAlgorithmChange returns why the key cannot rotate to alg.
func (k *Key) CheckAlgorithmChange(alg Algorithm) error {
	switch {
	case k.Purpose != ForArtifact && !k.Purpose.SignsTokens():
		return fmt.Errorf("only artifact, token and assertion keys can change their algorithm: replace this %s key with a new one", k.Purpose)
	case alg.IsMLDSA() && k.Issuer != "":
		return fmt.Errorf("the key has certificates from %s, and Chancery does not support ML-DSA in X.509: create a key without an issuer", k.Issuer)
	case alg.SignsMessages() && k.Policy.Allows(InputDigest) && !k.Policy.Allows(InputMessage):
		return fmt.Errorf("%s cannot sign digests: first add %q to the inputs of the key's policy", alg, InputMessage)
	}
	return k.PolicyFor(alg).Check(k.Purpose, alg)
}

// DigestPolicy is what a key's policy said about digests, before an algorithm made that impossible.
type DigestPolicy struct {
	Allowed bool   `cbor:"1,keyasint,omitempty"`
	Hashes  []Hash `cbor:"2,keyasint,omitempty"`
}

// PolicyFor returns the policy that the key gets when a version with alg is activated. A key that can
// sign digests again gets its DigestPolicy back, and one that never could gets the default.
func (k *Key) PolicyFor(alg Algorithm) Policy {
	p, was := k.Policy, cmp.Or(k.Digests, &DigestPolicy{Allowed: true})
	switch {
	case alg.SignsMessages() && !k.Alg.SignsMessages():
		p.Inputs, p.Hashes = slices.DeleteFunc(slices.Clone(p.Inputs), func(in string) bool { return in == InputDigest }), nil
	case !alg.SignsMessages() && k.Alg.SignsMessages() && was.Allowed && p.Allows(InputMessage):
		if hashes := Intersect(was.Hashes, alg.DigestHashes()); len(hashes) > 0 || len(was.Hashes) == 0 {
			p.Inputs, p.Hashes = append(slices.Clip(p.Inputs), InputDigest), hashes
		}
	}
	return p
}

// PolicyWithDigests returns the key's policy without the restriction that a move to an algorithm
// without digests has caused.
func (k *Key) PolicyWithDigests() Policy {
	if k.Digests == nil {
		return k.Policy
	}
	return k.PolicyFor(ES256) // it supports every hash
}

// AdoptAlgorithm makes alg the key's algorithm, with the policy of PolicyFor.
func (k *Key) AdoptAlgorithm(alg Algorithm, bits int) {
	policy := k.PolicyFor(alg)
	if !alg.SignsMessages() {
		k.Digests = nil
	} else if !k.Alg.SignsMessages() {
		k.Digests = &DigestPolicy{Allowed: k.Policy.Allows(InputDigest), Hashes: k.Policy.Hashes}
	}
	k.Alg, k.Bits, k.Policy, k.PolicyVersion = alg, bits, policy, k.PolicyVersion+1
}
