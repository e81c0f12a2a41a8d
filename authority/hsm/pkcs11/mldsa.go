//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"crypto"
	"fmt"
	"slices"

	"filippo.io/mldsa"
	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Constants of PKCS#11 3.2 that the Go binding lacks.
const (
	ckkMLDSA                    = 0x4a  // CKK_ML_DSA
	ckmMLDSAKeyPairGen          = 0x1c  // CKM_ML_DSA_KEY_PAIR_GEN
	ckmMLDSA                    = 0x1d  // CKM_ML_DSA; without a parameter, the context is empty
	ckaParameterSet             = 0x61d // CKA_PARAMETER_SET
	ckrParameterSetNotSupported = 0x209 // CKR_PARAMETER_SET_NOT_SUPPORTED
)

// parameterSets has the CKA_PARAMETER_SET of each ML-DSA algorithm.
var parameterSets = map[lifecycle.Algorithm]uint{lifecycle.MLDSA44: 1, lifecycle.MLDSA65: 2, lifecycle.MLDSA87: 3}

// errMLDSACustody is not an hsm.ErrCannotWrap, because generating the key in memory would not help.
var errMLDSACustody = fmt.Errorf("%w: the pkcs11 driver cannot share or import ML-DSA keys; run chancery key create with --custody distributed, or chancery key adopt", hsm.ErrUnsupported)

// decodeMLDSA returns the public key with this CKA_PARAMETER_SET and CKA_VALUE.
func decodeMLDSA(parameterSet, value []byte) (crypto.PublicKey, error) {
	got, _ := ulong(parameterSet)
	for alg, set := range parameterSets {
		if set != got {
			continue
		}
		params, _ := userinput.MLDSAParameters(alg)
		public, err := mldsa.NewPublicKey(params, value)
		if err != nil {
			return nil, fmt.Errorf("%s key of %d bytes, expected %d: %w", alg, len(value), params.PublicKeySize(), hsm.ErrMismatch)
		}
		return public, nil
	}
	return nil, fmt.Errorf("ML-DSA parameter set %x: %w", parameterSet, hsm.ErrUnsupported)
}

// maxPart is the most data that the driver sends in one call, because devices limit the size of
// a request. Only ML-DSA messages can be longer.
const maxPart = hsm.MaxMessage

// signInParts signs a long message with C_SignUpdate. It stops when ctx is done, so that a slow
// device is not mistaken for one that hangs.
func (w *worker) signInParts(ctx context.Context, private pkcs11.ObjectHandle, mechanism []*pkcs11.Mechanism, message []byte) (sig []byte, err error) {
	raw, session, err := w.raw()
	if err != nil {
		return nil, err
	}
	if err := raw.SignInit(session, mechanism, private); err != nil {
		return nil, fail("sign", err)
	}
	defer func() {
		if err != nil {
			w.dropSession() // the operation may still be active in it
		}
	}()
	fault.Reached(fault.SignInHSM)
	for part := range slices.Chunk(message, maxPart) {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("%w: the request expired while the token read the message: %w", hsm.ErrBusy, err)
		}
		if err := raw.SignUpdate(session, part); err != nil {
			return nil, fail("sign in parts", err)
		}
	}
	sig, err = raw.SignFinal(session)
	return sig, fail("sign in parts", err)
}
