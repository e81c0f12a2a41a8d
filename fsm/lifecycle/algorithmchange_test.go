package lifecycle

import (
	"fmt"
	"testing"
)

func TestMovingBackDoesNotWidenPolicy(t *testing.T) {
	both := []string{InputMessage, InputDigest}
	for _, tc := range []struct {
		from, to Algorithm
		policy   Policy
		want     string
	}{
		{ES256, ES256, Policy{Inputs: both}, "[message digest] []"},
		{ES256, ES256, Policy{Inputs: both[:1]}, "[message] []"},
		{ES256, ES384, Policy{Inputs: both, Hashes: []Hash{SHA384}}, "[message digest] [SHA-384]"},
		{ES256, PS256, Policy{Inputs: both, Hashes: []Hash{SHA384}}, "[message] []"},
		{EdDSA, ES256, Policy{Inputs: both[:1]}, "[message digest] []"},
	} {
		k := Key{Alg: tc.from, Policy: tc.policy}
		for _, alg := range []Algorithm{MLDSA44, MLDSA87, tc.to} {
			k.AdoptAlgorithm(alg, 0)
		}
		if got := fmt.Sprint(k.Policy.Inputs, k.Policy.Hashes); got != tc.want {
			t.Errorf("%s with %v %v, through ML-DSA to %s: got %s, want %s", tc.from, tc.policy.Inputs, tc.policy.Hashes, tc.to, got, tc.want)
		}
	}
}
