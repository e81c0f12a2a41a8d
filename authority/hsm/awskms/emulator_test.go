//go:build devices

package awskms

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// emulatorAlgorithms are those that local-kms implements as AWS documents them. It lacks Ed25519,
// and its PSS salt has another length. TestConformance covers both, and ML-DSA.
var emulatorAlgorithms = []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.RS256}

// emulatorStore offers only emulatorAlgorithms.
type emulatorStore struct{ *Store }

func (s emulatorStore) Check(alg lifecycle.Algorithm, bits int) error {
	if !slices.Contains(emulatorAlgorithms, alg) {
		return hsm.ErrUnsupported
	}
	return s.Store.Check(alg, bits)
}

func (s emulatorStore) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	if err := s.Check(spec.Alg, spec.Bits); err != nil {
		return hsm.Object{}, err
	}
	return s.Store.Generate(ctx, spec)
}

func TestLocalKMSConformance(t *testing.T) {
	endpoint := hsmtest.StartLocalKMS(t, testRegion)
	hsmtest.Run(t, func(*testing.T) hsmtest.Factory {
		namespace := "test/" + strings.ToLower(rand.Text())
		return hsmtest.Factory{
			Open: func(t testing.TB, change func(*hsm.Config)) hsm.KeyStore {
				s := openAt(t, endpoint, time.Now, func(c *hsm.Config) {
					c.AWSKMS.Namespace = namespace
					if change != nil {
						change(c)
					}
				})
				s.opened = s.opened.Add(-consistencyWindow) // until then, an absent key is ErrNotVisible
				return emulatorStore{s}
			},
			Hold: holdStore, Offers: emulatorAlgorithms, MayNotWrap: true,
		}
	})
}
