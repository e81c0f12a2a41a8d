package compose

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// NewAlgorithm returns the algorithm of a rotation with its default size.
func NewAlgorithm(alg lifecycle.Algorithm, bits int) (lifecycle.Algorithm, int) {
	if alg.IsRSA() {
		bits = cmp.Or(bits, lifecycle.DefaultRSABits)
	}
	return alg, bits
}
