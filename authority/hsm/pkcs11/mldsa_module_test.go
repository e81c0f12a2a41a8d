//go:build cgo && !nopkcs11 && devices

package pkcs11

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newMLDSAToken returns the token "a" on the module of testdata/mldsa.h.
func newMLDSAToken(t *testing.T) *faulty {
	t.Helper()
	module, err := os.ReadFile(hsmtest.MLDSAModule(t))
	if err != nil {
		t.Fatal(err)
	}
	return newFaultyWith(t, module, "a")
}

func TestMLDSAModuleConformance(t *testing.T) {
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		tokens := newMLDSAToken(t)
		tokens.set(t, "maxdata", maxPart)
		return factory(tokens.Config("a"))
	})
}

func TestMLDSAModuleWrongSignature(t *testing.T) {
	testWrongSignature(t, newMLDSAToken(t), func(lifecycle.Algorithm) bool { return true })
}

func TestMLDSAModuleLongMessage(t *testing.T) {
	tokens := newMLDSAToken(t)
	cfg := tokens.Config("a")
	cfg.Concurrency = 1 // so that the signature after a failure uses the same worker
	s := open(t, cfg)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.MLDSA65), lifecycle.MLDSA65)
	long := strings.Repeat("m", 3*maxPart)

	t.Run("token without parts", func(t *testing.T) {
		tokens.set(t, "rv.C_SignUpdate", pkcs11.CKR_FUNCTION_NOT_SUPPORTED)
		defer tokens.clear(t, "rv.C_SignUpdate")
		hsmtest.SignAndVerify(t, s, ref, long)

		tokens.set(t, "maxdata", maxPart)
		defer tokens.clear(t, "maxdata")
		if _, err := s.Sign(hsmtest.Context(t), ref, []byte(long)); !errors.Is(err, hsm.ErrInput) {
			t.Errorf("Sign beyond the token's limit = %v, want ErrInput", err)
		}
	})

	t.Run("caller leaves", func(t *testing.T) {
		before := tokens.count(t, "C_SignUpdate")
		tokens.set(t, "hang.C_SignUpdate", 1)
		ctx, cancel := context.WithCancel(hsmtest.Context(t))
		defer cancel()
		ended := make(chan error)
		go func() {
			_, err := s.Sign(ctx, ref, []byte(long))
			ended <- err
		}()
		eventually(t, "the first part hangs", func() bool { return tokens.count(t, "hang") > 0 })
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Sign = %v, want context.Canceled", err)
		}
		tokens.clear(t, "hang.C_SignUpdate")
		hsmtest.SignAndVerify(t, s, ref, "short")
		if n := tokens.count(t, "C_SignUpdate") - before; n != 1 {
			t.Errorf("the token got %d parts, want 1", n)
		}
	})

	if n := tokens.logins(t); n != 1 {
		t.Errorf("%d logins, want 1: the driver reconnected to a working token", n)
	}

	t.Run("device error", func(t *testing.T) {
		tokens.set(t, "once.C_SignUpdate", pkcs11.CKR_DEVICE_ERROR)
		hsmtest.SignAndVerify(t, s, ref, long)
		if n := tokens.logins(t); n != 2 {
			t.Errorf("%d logins, want 2", n)
		}
	})
}

func TestMLDSAModuleUnsupportedParameterSet(t *testing.T) {
	tokens := newMLDSAToken(t)
	s := open(t, tokens.Config("a"))
	tokens.set(t, "once.C_GenerateKeyPair", ckrParameterSetNotSupported)
	if _, err := s.Generate(hsmtest.Context(t), hsmtest.SpecFor(t, lifecycle.MLDSA44)); !errors.Is(err, hsm.ErrUnsupported) {
		t.Errorf("Generate = %v, want ErrUnsupported", err)
	}
	hsmtest.Generate(t, s, lifecycle.MLDSA87)
}

func TestMLDSAModuleProbe(t *testing.T) {
	s := open(t, newMLDSAToken(t).Config("a"))
	hsmtest.Generate(t, s, lifecycle.MLDSA87)
	if report, err := s.Probe(hsmtest.Context(t)); err != nil || !report.Verified || !strings.Contains(report.Signed, "ML-DSA-87") {
		t.Errorf("Probe signed with %q, verified %t: %v", report.Signed, report.Verified, err)
	}
}

func TestMLDSAModuleAdopt(t *testing.T) {
	s := open(t, newMLDSAToken(t).Config("a"))
	ref := foreignKey{lifecycle.MLDSA65, "1", "bought", false}.generate(t, s)
	ref.Locator = "pkcs11:object=bought"
	if _, err := s.Locate(hsmtest.Context(t), ref); err != nil {
		t.Fatal(err)
	}
	hsmtest.SignAndVerify(t, s, ref, "adopted")
	_, ref.SPKI = hsmtest.NewKey(t, ref.Alg)
	if _, err := s.Locate(hsmtest.Context(t), ref); !errors.Is(err, hsm.ErrMismatch) {
		t.Errorf("Locate with another public key = %v, want ErrMismatch", err)
	}
}

func TestMLDSAModuleRefusesSharing(t *testing.T) {
	s := open(t, newMLDSAToken(t).Config("a"))
	spec := hsmtest.SpecFor(t, lifecycle.MLDSA65)
	key, spki := hsmtest.NewKey(t, spec.Alg)
	transport, err := s.TransportKey(hsmtest.Context(t), spec.ID)
	if err != nil {
		t.Fatal(err)
	}
	_, dealErr := s.Deal(hsmtest.Context(t), spec, [][]byte{transport})
	_, receiveErr := s.Receive(hsmtest.Context(t), hsm.Delivery{Spec: spec, SPKI: spki, Envelope: hsmtest.Seal(t, transport, key), ThroughHost: true})
	if !errors.Is(dealErr, errMLDSACustody) || !errors.Is(receiveErr, errMLDSACustody) {
		t.Errorf("Deal = %v, Receive = %v; want %v", dealErr, receiveErr, errMLDSACustody)
	}
	if objects, err := s.Inventory(hsmtest.Context(t)); err != nil || len(objects) != 0 {
		t.Errorf("Inventory = %+v, %v; want no key pair", objects, err)
	}
}
