//go:build unix && cgo && !nopkcs11 && devices

package remote

import (
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
)

func TestMLDSAModuleConformance(t *testing.T) {
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		tokens := newFaulty(t)
		tokens.Module = hsmtest.MLDSAModule(t)
		return hsmtest.Factory{
			Open: func(t testing.TB, change func(*hsm.Config)) hsm.KeyStore {
				return withLongGrace(tokens.open(t, change))
			},
			Hold: tokens.hold,
		}
	})
}
