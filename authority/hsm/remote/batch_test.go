//go:build unix

package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSignEach(t *testing.T) {
	s := openInside(t, hsmtest.SoftConfig(t), nil)
	closeAtEnd(t, s)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	var inputs [][]byte
	for i := range 20 {
		inputs = append(inputs, hsmtest.InputFor(ref.Alg, fmt.Sprint(i)))
	}
	check := func(ref hsm.Ref, inputs [][]byte, want error, bad ...int) {
		t.Helper()
		signatures, errs := s.SignEach(hsmtest.Context(t), ref, inputs)
		if len(signatures) != len(inputs) || len(errs) != len(inputs) {
			t.Fatalf("%d signatures and %d errors for %d inputs", len(signatures), len(errs), len(inputs))
		}
		for i := range inputs {
			if len(bad) == 0 && want != nil || len(bad) > 0 && i == bad[0] {
				if !errors.Is(errs[i], want) || signatures[i] != nil {
					t.Errorf("input %d: %x, %v; want %v", i, signatures[i], errs[i], want)
				}
			} else if err := hsm.VerifySignature(ref.Alg, ref.SPKI, inputs[i], signatures[i]); err != nil || errs[i] != nil {
				t.Errorf("input %d: %v, %v", i, err, errs[i])
			}
		}
	}
	check(ref, inputs, nil)
	check(ref, nil, nil)
	check(hsm.Ref{ID: hsmtest.NewID(t), SPKI: ref.SPKI, Alg: ref.Alg}, inputs, hsm.ErrNotFound)
	inputs[7] = []byte("no digest")
	check(ref, inputs, hsm.ErrInput, 7)

	message := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.EdDSA), lifecycle.EdDSA)
	check(message, [][]byte{{}, bytes.Repeat([]byte("m"), hsm.MaxMessage), []byte("short")}, nil)

	// Together, these messages exceed a frame.
	half := bytes.Repeat([]byte("m"), maxFrame/2)
	check(hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.MLDSA44), lifecycle.MLDSA44), [][]byte{half, half}, nil)

	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, errs := s.SignEach(ctx, ref, inputs[:2]); !errors.Is(errs[0], context.Canceled) || !errors.Is(errs[1], context.Canceled) {
		t.Errorf("with a cancelled context: %v", errs)
	}
}
