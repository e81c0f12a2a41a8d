package lifecycle

import (
	"fmt"
	"testing"
)

func TestOffers(t *testing.T) {
	for _, c := range []struct {
		makes func(Algorithm, int) bool
		want  string
	}{
		{func(Algorithm, int) bool { return true }, "[ES256 ES384 EdDSA RS256 PS256 ML-DSA-44 ML-DSA-65 ML-DSA-87]"},
		{func(Algorithm, int) bool { return false }, "[]"},
		{func(a Algorithm, bits int) bool { return a == ES256 || a == RS256 && bits <= 3072 }, "[ES256 RS256 with 2048 to 3072 bits]"},
	} {
		offers := OffersOf(c.makes)
		if got := fmt.Sprint(offers); got != c.want {
			t.Errorf("offers %s, want %s", got, c.want)
		}
		for _, alg := range Algorithms {
			for _, bits := range []int{0, MinRSABits, MaxRSABits} {
				if CheckAlgorithm(alg, bits) != nil {
					continue
				}
				covered := false
				for _, o := range offers {
					covered = covered || o.Covers(alg, bits)
				}
				if covered != c.makes(alg, bits) {
					t.Errorf("%s: %s with %d bits covered: %v", c.want, alg, bits, covered)
				}
			}
		}
	}
}
