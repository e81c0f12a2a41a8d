//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestTimeSignatureLeavesNothingOnTheToken(t *testing.T) {
	for _, fault := range []string{"nosession", "stored"} {
		t.Run(fault, func(t *testing.T) {
			token := newFaulty(t, "a")
			s := open(t, token.Config("a"))
			kept := hsmtest.Generate(t, s, lifecycle.ES256)
			token.set(t, fault, 1)
			if _, err := s.TimeSignature(hsmtest.Context(t)); err == nil {
				t.Error("timed a signature without a session key")
			}
			wantObjects(t, s, 2)
			hsmtest.SignAndVerify(t, s, hsmtest.RefTo(kept, lifecycle.ES256), "after the probe")
		})
	}
}

func TestTokenThatStoresSessionKeysIsTimedOnlyOnce(t *testing.T) {
	token := newFaulty(t, "a")
	s := open(t, token.Config("a"))
	token.set(t, "stored", 1)
	_, first := s.TimeSignature(hsmtest.Context(t))
	token.clear(t, "stored") // another attempt would now succeed
	_, second := s.TimeSignature(hsmtest.Context(t))
	if !errors.Is(first, hsm.ErrUnsupported) || !errors.Is(second, hsm.ErrUnsupported) {
		t.Errorf("got %v and %v, want %v", first, second, hsm.ErrUnsupported)
	}
}
