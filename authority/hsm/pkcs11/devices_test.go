//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// works makes, uses and removes a pair of each kind.
func works(t *testing.T, s *Store) {
	t.Helper()
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.EdDSA} {
		o := hsmtest.Generate(t, s, alg)
		var wg sync.WaitGroup
		for range 4 { // each worker has a session of its own
			wg.Go(func() {
				for range 5 {
					if _, err := s.Sign(hsmtest.Context(t), hsmtest.RefTo(o, alg), hsmtest.InputFor(alg, "m")); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if err := s.Destroy(hsmtest.Context(t), o.ID, o.SPKI); err != nil {
			t.Errorf("destroy %s: %v", alg, err)
		}
	}
}

// TestOddDevices: what is odd and harms nobody does not keep a token from being used.
func TestOddDevices(t *testing.T) {
	for name, faults := range map[string]map[string]uint{
		"no CKF_USER_PIN_INITIALIZED":          {"unflags": pkcs11.CKF_USER_PIN_INITIALIZED},
		"one read-write session":               {"sessions": 1},
		"an unreadable token in another slot":  {"unreadable": 'x'},
		"a mechanism without info":             {"nomechanism": pkcs11.CKM_SHA256},
		"a mechanism that we need, the same":   {"nomechanism": pkcs11.CKM_ECDSA},
		"no session keys":                      {"nosession": 1},
		"codes of the maker's for a template":  {"refuse": pkcs11.CKA_COPYABLE, "refusal": pkcs11.CKR_VENDOR_DEFINED + 0x123},
		"a general error for every refusal":    {"refuse": pkcs11.CKA_DERIVE, "refusal": pkcs11.CKR_GENERAL_ERROR},
		"no read-only sessions":                {"writing": 1},
		"handles that belong to a session":     {"ownhandles": 1},
		"keys that are not local, as it says":  {"deny": pkcs11.CKA_LOCAL},
		"keys without a past, as it says":      {"deny": pkcs11.CKA_NEVER_EXTRACTABLE},
		"neither, and no session keys to tell": {"deny": pkcs11.CKA_LOCAL, "deny2": pkcs11.CKA_ALWAYS_SENSITIVE, "nosession": 1},
	} {
		t.Run(name, func(t *testing.T) {
			tokens := newFaulty(t, "x", "a")
			for fault, n := range faults {
				tokens.set(t, fault, n)
			}
			s := open(t, tokens.Config("a"))
			works(t, s)
			if s.module.epoch != 1 {
				t.Errorf("connected %d times", s.module.epoch)
			}
			if n := tokens.logins(t); n != 1 {
				t.Errorf("%d logins, want 1", n)
			}
			if n := tokens.count(t, "C_Finalize"); n != 0 {
				t.Errorf("finalized %d times in between", n)
			}
		})
	}
}

// TestNoSessionKeys: the check of an empty token tells what it could not try.
func TestNoSessionKeys(t *testing.T) {
	tokens := newFaulty(t, "a")
	tokens.set(t, "nosession", 1)
	s := open(t, tokens.Config("a"))
	report, err := s.Probe(hsmtest.Context(t))
	if err != nil || report.Verified || len(report.Warnings) != 1 || !strings.Contains(report.Warnings[0], "no signature was tried") {
		t.Errorf("Probe: %+v, %v", report, err)
	}
	hsmtest.Generate(t, s, lifecycle.ES256)
	if report, err := s.Probe(hsmtest.Context(t)); err != nil || !report.Verified {
		t.Errorf("Probe with a pair: %+v, %v", report, err)
	}
}

// TestWeakDevice: a token that makes keys which can leave it gets no second request, and
// keeps none of them.
func TestWeakDevice(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	tokens.set(t, "weak", 1)
	for range 2 {
		if _, err := s.Generate(hsmtest.Context(t), hsmtest.SpecFor(t, lifecycle.ES256)); !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), "CKA_EXTRACTABLE") {
			t.Errorf("Generate: %v, want ErrUnsupported", err)
		}
	}
	if err := s.Check(lifecycle.ES256, 0); !errors.Is(err, hsm.ErrUnsupported) {
		t.Errorf("Check: %v, want ErrUnsupported", err)
	}
	if objects, err := s.Inventory(hsmtest.Context(t)); err != nil || len(objects) != 0 {
		t.Errorf("left on the token: %+v, %v", objects, err)
	}
}

// TestShortenedID: a pair that nobody could find again does not stay.
func TestShortenedID(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	tokens.set(t, "shortids", 1)
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.EdDSA, lifecycle.ES256} {
		if _, err := s.Generate(hsmtest.Context(t), hsmtest.SpecFor(t, alg)); !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), "16 bytes") {
			t.Errorf("Generate %s: %v, want ErrUnsupported", alg, err)
		}
	}
	err := s.do(hsmtest.Context(t), func(w *worker) error {
		found, err := w.search(nil)
		if !found.empty() {
			t.Errorf("left on the token: %+v", found)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// TestPairsThatDoNotSign: offered is not granted.
func TestPairsThatDoNotSign(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	tokens.set(t, "once.C_SignInit", pkcs11.CKR_KEY_FUNCTION_NOT_PERMITTED)
	if _, err := s.Generate(hsmtest.Context(t), hsmtest.SpecFor(t, lifecycle.ES256)); !errors.Is(err, hsm.ErrUnsupported) {
		t.Errorf("Generate: %v, want ErrUnsupported", err)
	}
	if objects, err := s.Inventory(hsmtest.Context(t)); err != nil || len(objects) != 0 {
		t.Errorf("left on the token: %+v, %v", objects, err)
	}
	if got, want := s.algorithms(), []string{"ES384", "EdDSA", "RS256", "PS256"}; !slices.Equal(got, want) {
		t.Errorf("usable algorithms: %v, want %v", got, want)
	}
}

// TestVendorCodeIsReadable: an operator finds it in the device's manual.
func TestVendorCodeIsReadable(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	tokens.set(t, "rv.C_SignInit", pkcs11.CKR_VENDOR_DEFINED+0x42)
	if _, err := s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "m")); !errors.Is(err, hsm.ErrUnavailable) || !strings.Contains(err.Error(), "0x80000042") {
		t.Errorf("Sign: %v", err)
	}
}

// TestSigningBesideGeneration: some devices take many seconds for an RSA pair.
func TestSigningBesideGeneration(t *testing.T) {
	tokens := newFaulty(t, "a")
	tokens.set(t, "maker", 1) // SoftHSM is known to need an exclusive generation
	s := open(t, tokens.Config("a"))
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	tokens.set(t, "hang.C_GenerateKeyPair", 1)
	made := make(chan error, 1)
	go func() {
		_, err := s.Generate(context.Background(), hsmtest.SpecFor(t, lifecycle.ES256))
		made <- err
	}()
	eventually(t, "the generation is inside", func() bool { return s.module.generating.Load() == 1 })
	for range 20 {
		hsmtest.SignAndVerify(t, s, ref, "beside it")
	}
	select {
	case err := <-made:
		t.Fatalf("the generation ended: %v", err)
	case <-time.After(10 * time.Millisecond):
	}
	tokens.clear(t, "hang.C_GenerateKeyPair")
	if err := <-made; err != nil {
		t.Fatal(err)
	}
	if s.module.oneByOne.Load() {
		t.Error("suspected without a failure")
	}

	tokens.set(t, "hang.C_GenerateKeyPair", 1)
	go func() {
		_, err := s.Generate(context.Background(), hsmtest.SpecFor(t, lifecycle.ES256))
		made <- err
	}()
	eventually(t, "the generation is inside", func() bool { return s.module.generating.Load() == 1 })
	tokens.set(t, "once.C_Sign", pkcs11.CKR_FUNCTION_FAILED)
	signed := make(chan error, 1)
	go func() {
		_, err := s.Sign(context.Background(), ref, hsmtest.InputFor(ref.Alg, "m"))
		signed <- err
	}()
	eventually(t, "a failure beside a generation is held against the module", s.module.oneByOne.Load)
	tokens.clear(t, "hang.C_GenerateKeyPair")
	if err := errors.Join(<-made, <-signed); err != nil {
		t.Error(err)
	}
}

// TestRefusedSignature uses the codes of a YubiHSM 2 for a long message and a missing capability.
func TestRefusedSignature(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.EdDSA), lifecycle.EdDSA)
	for _, c := range []struct {
		code         uint
		size, logins int
		want         error
	}{
		{pkcs11.CKR_ARGUMENTS_BAD, 3135, 1, hsm.ErrInput},
		{pkcs11.CKR_BUFFER_TOO_SMALL, 2048, 1, hsm.ErrInput},
		{pkcs11.CKR_FUNCTION_REJECTED, 32, 1, hsm.ErrDenied},
		{pkcs11.CKR_ARGUMENTS_BAD, 32, 2, nil}, // succeeds after a reconnect
	} {
		tokens.set(t, "once.C_Sign", c.code)
		_, err := s.Sign(hsmtest.Context(t), ref, make([]byte, c.size))
		if logins := tokens.logins(t); !errors.Is(err, c.want) || logins != c.logins {
			t.Errorf("%v for %d bytes: got %v after %d logins, want %v after %d", pkcs11.Error(c.code), c.size, err, logins, c.want, c.logins)
		}
	}
}
