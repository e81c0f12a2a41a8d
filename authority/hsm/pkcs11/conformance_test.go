//go:build cgo && !nopkcs11

package pkcs11

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// factory gives the suite the token of a configuration.
func factory(cfg hsm.Config) hsmtest.Factory {
	return hsmtest.Factory{
		Open: func(t testing.TB, change func(*hsm.Config)) hsm.KeyStore {
			cfg := cfg
			if change != nil {
				change(&cfg)
			}
			s, err := hsm.Open(hsmtest.Context(t), cfg, testLog(t))
			if err != nil {
				t.Fatal(err)
			}
			return s
		},
		Hold:      func(t testing.TB, ks hsm.KeyStore) func() { return hold(t, ks.(*Store)) },
		Duplicate: func(t testing.TB, ks hsm.KeyStore, id hsm.ObjectID) { plant(t, ks.(*Store), id) },
	}
}

func TestConformance(t *testing.T) {
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		f := factory(hsmtest.NewSoftHSM(t, "conformance").Config("conformance"))
		f.NoMLDSA = true
		return f
	})
}

// TestConformanceOfDevice judges the token that the environment names.
func TestConformanceOfDevice(t *testing.T) {
	cfg := hsmtest.Device(t)
	offers := usable(t, cfg)
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		f := factory(cfg)
		f.Offers, f.Slow, f.MayNotWrap = offers, true, true
		f.Duplicate = nil // some devices replace a pair, others refuse a second one
		t.Cleanup(func() { empty(t, cfg) })
		return f
	})
}

// usable makes a pair of each kind on an empty token and says which it does.
func usable(t *testing.T, cfg hsm.Config) (algs []lifecycle.Algorithm) {
	t.Helper()
	s := open(t, cfg)
	if objects, err := s.Inventory(hsmtest.Context(t)); err != nil || len(objects) > 0 {
		t.Fatalf("the token holds %d key pairs, and the suite wants an empty one (%v)", len(objects), err)
	}
	for _, alg := range lifecycle.Algorithms {
		o, err := s.Generate(hsmtest.Context(t), hsmtest.SpecFor(t, alg))
		if err != nil {
			t.Logf("left out: %v", err)
			continue
		}
		algs = append(algs, alg)
		if err := s.Destroy(hsmtest.Context(t), o.ID, o.SPKI); err != nil {
			t.Fatal(err)
		}
	}
	if len(algs) == 0 {
		t.Fatal("the token makes no key pair that Chancery can use")
	}
	empty(t, cfg)
	return algs
}

// empty removes every key from a token that had none when the test began.
func empty(t *testing.T, cfg hsm.Config) {
	t.Helper()
	s, err := Open(hsmtest.Context(t), cfg, testLog(t))
	if err != nil {
		t.Error(err)
		return
	}
	defer s.Close()
	err = s.destroyAlone(hsmtest.Context(t), func(w *worker) error {
		for {
			found, err := w.search(nil) // anew each time: handles may change
			if err != nil || found.empty() {
				return err
			}
			if err := w.remove(slices.Concat(found.private, found.public)[0].handle); err != nil {
				return err
			}
		}
	})
	if err != nil {
		t.Errorf("keys of the test are left on the token: %v", err)
	}
}
