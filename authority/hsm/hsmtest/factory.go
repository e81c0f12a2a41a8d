// Package hsmtest holds what tests of key stores share: the conformance suite that
// every driver passes, a KeyStore wrapper that fails on request, and SoftHSM tokens
// in temporary directories.
//
// It is imported by tests only. Nothing in it is safe for production: PINs are
// constants and keys are thrown away.
package hsmtest

import (
	"context"
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Factory gives the suite one fresh, empty partition.
type Factory struct {
	// Open opens the partition. It may be called again after Close and must then
	// find the same keys. change, when not nil, edits the configuration first.
	Open func(t testing.TB, change func(*hsm.Config)) hsm.KeyStore

	// Hold makes the device of an open store stand still: no signature is finished
	// until release is called.
	Hold func(t testing.TB, ks hsm.KeyStore) (release func())

	// Offers lists the algorithms of a device that has not all, and nil says that it has
	// all of them and grants every attribute asked for.
	Offers []lifecycle.Algorithm

	// NoMLDSA makes the suite check that the device refuses ML-DSA. Unlike Offers, it does not
	// relax any other check.
	NoMLDSA bool

	// Slow says that the device is one of metal: what is done many times to find rare
	// errors is done a few times.
	Slow bool

	// MinMessage and MaxMessage are the device's own limits for an EdDSA message, in bytes. A
	// MaxMessage of 0 means hsm.MaxMessage.
	MinMessage, MaxMessage int

	// MayNotWrap allows the device to answer hsm.ErrCannotWrap instead of sharing keys.
	MayNotWrap bool

	// Duplicate plants a second key pair under id behind the driver's back. nil when
	// the medium cannot hold two.
	Duplicate func(t testing.TB, ks hsm.KeyStore, id hsm.ObjectID)
}

func (f Factory) offers(alg lifecycle.Algorithm) bool {
	if f.NoMLDSA && alg.IsMLDSA() {
		return false
	}
	return f.Offers == nil || slices.Contains(f.Offers, alg)
}

// some gives those of the algorithms that the device offers, or one that it does offer.
func (f Factory) some(wanted ...lifecycle.Algorithm) []lifecycle.Algorithm {
	some := slices.DeleteFunc(slices.Clone(wanted), func(alg lifecycle.Algorithm) bool { return !f.offers(alg) })
	if len(some) == 0 {
		return f.Offers[:1]
	}
	return some
}

// one is the algorithm of tests that are about something else.
func (f Factory) one() lifecycle.Algorithm { return f.some(lifecycle.ES256)[0] }

func (f Factory) times(n int) int {
	if f.Slow {
		return max(n/10, 2)
	}
	return n
}

// NewID draws an object id.
func NewID(t testing.TB) hsm.ObjectID {
	t.Helper()
	var id hsm.ObjectID
	rand.Read(id[:]) // never fails: crypto/rand ends the process instead
	return id
}

// SpecFor is the cheapest legal key of an algorithm.
func SpecFor(t testing.TB, alg lifecycle.Algorithm) hsm.Spec {
	t.Helper()
	spec := hsm.Spec{ID: NewID(t), Label: "test/1", Alg: alg}
	if alg.IsRSA() {
		spec.Bits = lifecycle.MinRSABits
	}
	return spec
}

// InputFor makes what alg signs out of a message.
func InputFor(alg lifecycle.Algorithm, message string) []byte {
	return hsm.Digest(alg, []byte(message))
}

// RefTo names a generated key for signing.
func RefTo(o hsm.Object, alg lifecycle.Algorithm) hsm.Ref {
	return hsm.Ref{ID: o.ID, SPKI: o.SPKI, Alg: alg}
}

// Context is a context that ends with the test, or when the device is stuck. The timeout only
// guards against a hang: RSA key generation can take over a minute on a busy machine.
func Context(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// Generate makes a key or fails the test.
func Generate(t testing.TB, ks hsm.KeyStore, alg lifecycle.Algorithm) hsm.Object {
	t.Helper()
	o, err := ks.Generate(Context(t), SpecFor(t, alg))
	if err != nil {
		t.Fatalf("Generate %s: %v", alg, err)
	}
	return o
}

// SignAndVerify signs a message and checks the signature, or fails the test.
func SignAndVerify(t testing.TB, ks hsm.KeyStore, ref hsm.Ref, message string) {
	t.Helper()
	input := InputFor(ref.Alg, message)
	sig, err := ks.Sign(Context(t), ref, input)
	if err != nil {
		t.Fatalf("Sign %s: %v", ref.Alg, err)
	}
	if err := hsm.VerifySignature(ref.Alg, ref.SPKI, input, sig); err != nil {
		t.Fatalf("signature by %s does not verify: %v", ref.Alg, err)
	}
}
