//go:build cgo && !nopkcs11

package pkcs11

import (
	"strings"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestFailedRenumberingIsReportedAndRetried(t *testing.T) {
	tokens := newFaulty(t, "a", "b")
	s, neighbour := open(t, tokens.Config("a")), open(t, tokens.Config("b"))
	destroyed, kept := hsmtest.Generate(t, s, lifecycle.ES256), hsmtest.Generate(t, s, lifecycle.ES256)
	tokens.set(t, "tpm", 1)
	tokens.set(t, "rv.C_Login", pkcs11.CKR_DEVICE_ERROR)
	if err := s.Destroy(hsmtest.Context(t), destroyed.ID, destroyed.SPKI); err != nil {
		t.Fatal(err)
	}
	for _, store := range []*Store{s, neighbour} {
		if h := store.Health(); h.OK || !strings.Contains(h.Why, "CKR_DEVICE_ERROR") {
			t.Errorf("health = %+v, want the device error", h)
		}
	}
	tokens.clear(t, "rv.C_Login")
	eventually(t, "both stores reconnect", func() bool { return s.Health().OK && neighbour.Health().OK })
	hsmtest.SignAndVerify(t, s, hsmtest.RefTo(kept, lifecycle.ES256), "after reconnecting")
}
