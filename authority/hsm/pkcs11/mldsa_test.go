//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"filippo.io/mldsa"
	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestDecodeMLDSA(t *testing.T) {
	key, spki := hsmtest.NewKey(t, lifecycle.MLDSA65)
	value := key.Public().(*mldsa.PublicKey).Bytes()
	set := func(n uint) []byte { return pkcs11.NewAttribute(ckaParameterSet, n).Value }
	public, err := decodePublic(ckkMLDSA, set(2), value)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := hsm.MarshalSPKI(public); err != nil || !bytes.Equal(got, spki) {
		t.Errorf("decoded another key (%v)", err)
	}
	for name, tt := range map[string]struct {
		set, value []byte
		want       error
	}{
		"truncated key":         {set(2), value[1:], hsm.ErrMismatch},
		"other parameter set":   {set(3), value, hsm.ErrMismatch},
		"unknown parameter set": {set(4), value, hsm.ErrUnsupported},
		"no parameter set":      {nil, value, hsm.ErrUnsupported},
	} {
		if _, err := decodePublic(ckkMLDSA, tt.set, tt.value); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
	}
}

func TestMLDSANeedsBothMechanisms(t *testing.T) {
	for offered, missing := range map[uint]string{ckmMLDSA: "CKM_ML_DSA_KEY_PAIR_GEN (0x1c)", ckmMLDSAKeyPairGen: "CKM_ML_DSA (0x1d)"} {
		table := &mechanismTable{info: map[uint]pkcs11.MechanismInfo{offered: {}}}
		if err := table.check(lifecycle.MLDSA65, 0); !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), missing) {
			t.Errorf("got %v, want ErrUnsupported that names %s", err, missing)
		}
	}
}
