//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// wantObjects checks how many objects of any class the token has, session objects included.
func wantObjects(t *testing.T, s *Store, want int) {
	t.Helper()
	var found halves
	err := s.do(hsmtest.Context(t), func(w *worker) (err error) {
		found, err = w.search(nil)
		return err
	})
	if got := len(found.private) + len(found.public) + found.others; err != nil || got != want {
		t.Errorf("the token has %d objects, want %d (%v)", got, want, err)
	}
}

// newDelivery creates a transport key and seals a new key for it.
func newDelivery(t *testing.T, s *Store, alg lifecycle.Algorithm) hsm.Delivery {
	t.Helper()
	spec := hsmtest.SpecFor(t, alg)
	transport, err := s.TransportKey(hsmtest.Context(t), spec.ID)
	if err != nil {
		t.Fatal(err)
	}
	key, spki := hsmtest.NewKey(t, alg)
	return hsm.Delivery{Spec: spec, SPKI: spki, Envelope: hsmtest.Seal(t, transport, key)}
}

func mustReceive(t *testing.T, s *Store, d hsm.Delivery) {
	t.Helper()
	o, err := s.Receive(hsmtest.Context(t), d)
	if err != nil {
		t.Fatal(err)
	}
	hsmtest.SignAndVerify(t, s, hsmtest.RefTo(o, d.Spec.Alg), "m")
}

func TestEd25519NeedsThroughHost(t *testing.T) {
	s := open(t, hsmtest.NewSoftHSM(t, "a").Config("a"))
	epoch := s.module.epoch
	d := newDelivery(t, s, lifecycle.EdDSA)
	if _, err := s.Deal(hsmtest.Context(t), d.Spec, nil); !errors.Is(err, hsm.ErrCannotWrap) || !strings.Contains(err.Error(), "--alg ES256") {
		t.Errorf("Deal = %v, want ErrCannotWrap with an alternative", err)
	}
	if _, err := s.Receive(hsmtest.Context(t), d); !errors.Is(err, hsm.ErrCannotWrap) || !strings.Contains(err.Error(), "--through-host") {
		t.Errorf("Receive = %v, want ErrCannotWrap with the flag", err)
	}
	d.ThroughHost = true
	for _, i := range []int{10, len(d.Envelope) - 1} {
		d.Envelope[i] ^= 1
		if _, err := s.Receive(hsmtest.Context(t), d); !errors.Is(err, hsm.ErrEnvelope) {
			t.Errorf("Receive with byte %d damaged = %v, want ErrEnvelope", i, err)
		}
		d.Envelope[i] ^= 1
	}
	wantObjects(t, s, 2)
	mustReceive(t, s, d)
	wantObjects(t, s, 2)
	if s.module.epoch != epoch {
		t.Error("a rejected envelope made the driver reconnect")
	}
}

func TestReceiveResumesAfterEachStep(t *testing.T) {
	s, _ := receiveInterrupted(t, newFaulty(t, "a"), pkcs11.CKR_DEVICE_REMOVED,
		[]receiveStep{{"C_CreateObject", 2}, {"C_UnwrapKey", 3}, {"C_SignInit", 4}, {"C_DestroyObject", 4}})
	wantObjects(t, s, 2)
}

type receiveStep struct {
	call string
	left int // objects, including the transport key's
}

// receiveInterrupted receives a key, after one failure with code and a restart at each step.
func receiveInterrupted(t *testing.T, tokens *faulty, code uint, steps []receiveStep) (*Store, hsm.Delivery) {
	t.Helper()
	s := open(t, tokens.Config("a"))
	d := newDelivery(t, s, lifecycle.ES256)
	for _, step := range steps {
		tokens.set(t, "once."+step.call, code)
		if _, err := s.Receive(hsmtest.Context(t), d); !errors.Is(err, hsm.ErrUnavailable) {
			t.Fatalf("Receive interrupted in %s = %v, want ErrUnavailable", step.call, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = open(t, tokens.Config("a"))
		wantObjects(t, s, step.left)
	}
	mustReceive(t, s, d)
	return s, d
}

func TestTokenThatCannotWrap(t *testing.T) {
	t.Run("mechanism missing", func(t *testing.T) {
		tokens := newFaulty(t, "a")
		tokens.set(t, "nomechanism", pkcs11.CKM_AES_KEY_WRAP_PAD)
		s := open(t, tokens.Config("a"))
		if _, err := s.TransportKey(hsmtest.Context(t), hsmtest.NewID(t)); !errors.Is(err, hsm.ErrCannotWrap) {
			t.Errorf("TransportKey = %v, want ErrCannotWrap", err)
		}
		wantObjects(t, s, 0)
	})
	t.Run("mechanism disabled", func(t *testing.T) {
		tokens := newFaulty(t, "a")
		tokens.set(t, "rv.C_WrapKey", pkcs11.CKR_ACTION_PROHIBITED)
		tokens.set(t, "rv.C_UnwrapKey", pkcs11.CKR_GENERAL_ERROR)
		s := open(t, tokens.Config("a"))
		d := newDelivery(t, s, lifecycle.ES256)
		if _, err := s.Deal(hsmtest.Context(t), d.Spec, nil); !errors.Is(err, hsm.ErrCannotWrap) {
			t.Errorf("Deal = %v, want ErrCannotWrap", err)
		}
		if _, err := s.Receive(hsmtest.Context(t), d); !errors.Is(err, hsm.ErrCannotWrap) {
			t.Errorf("Receive = %v, want ErrCannotWrap", err)
		}
		ref := hsm.Ref{Locator: "pkcs11:object=" + hsm.TransportLabel, SPKI: d.SPKI}
		if _, err := s.Locate(hsmtest.Context(t), ref); !errors.Is(err, hsm.ErrNotAdoptable) {
			t.Errorf("Locate of a transport key = %v, want ErrNotAdoptable", err)
		}
		if err := s.DestroyTransportKey(hsmtest.Context(t), d.Spec.ID); err != nil {
			t.Error(err)
		}
		wantObjects(t, s, 0)
		if n := tokens.logins(t); n != 1 {
			t.Errorf("%d logins, want 1", n)
		}
	})
}

func TestDetectWrappable(t *testing.T) {
	for want, cfg := range map[bool]hsm.Config{false: hsmtest.NewSoftHSM(t, "a").Config("a"), true: hsmtest.NewNSS(t)} {
		s := open(t, cfg)
		wantObjects(t, s, 0)
		o := hsmtest.Generate(t, s, lifecycle.ES256)
		if o.Attributes.Wrappable != want || o.Attributes.Exposed() != nil {
			t.Errorf("%s: attributes = %+v, want a usable key with Wrappable = %t", cfg.Module, o.Attributes, want)
		}
		report, err := s.Probe(hsmtest.Context(t))
		if err != nil || report.Wrappable != want || slices.Contains(report.Warnings, wrappableWarning) != want {
			t.Errorf("%s: Wrappable = %t, warnings = %q, %v", cfg.Module, report.Wrappable, report.Warnings, err)
		}
	}
}
