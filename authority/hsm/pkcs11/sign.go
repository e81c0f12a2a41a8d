//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"context"
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// keyName identifies a cached key. Only adopted keys have a locator.
type keyName struct {
	id      hsm.ObjectID
	locator hsm.Locator
}

// key is a key pair that is ready to sign in one epoch. It is cached by CKA_ID, because a
// look-up takes 70 ms on a token with a thousand keys.
type key struct {
	object  hsm.Object
	public  crypto.PublicKey
	private pkcs11.ObjectHandle
	finder  *worker // the worker in whose session it was found
	of      *key    // for a worker's own copy: the shared key, without which it is invalid

	// proven is set after a signature of this epoch was verified. Until then each one is
	// verified here, because a handle may belong to another key after a token was initialized
	// again.
	proven atomic.Bool
}

// Sign implements hsm.KeyStore.
func (s *Store) Sign(ctx context.Context, ref hsm.Ref, input []byte) ([]byte, error) {
	if err := hsm.CheckInput(ref.Alg, input); err != nil {
		return nil, err
	}
	if err := s.ready(ctx); err != nil {
		return nil, fmt.Errorf("sign with key %s: %w", ref.ID, err)
	}
	c := calls.Get().(*call)
	c.ctx, c.name, c.alg = ctx, keyName{ref.ID, ref.Locator}, ref.Alg
	c.spki = append(c.spki[:0], ref.SPKI...)
	c.input = append(c.input[:0], input...)
	c.state.Store(queued)
	left, err := s.signers.submit(s, c)
	if left {
		return nil, fmt.Errorf("sign with key %s: %w", ref.ID, err)
	}
	sig := c.signature
	c.ctx, c.signature, c.failure = nil, nil, nil
	if len(c.input) > maxPart {
		c.input = nil // the pool must not retain the buffer of a long message
	}
	calls.Put(c)
	if err != nil {
		return nil, fmt.Errorf("sign with key %s: %w", ref.ID, err)
	}
	return sig, nil
}

// sign makes one signature. The caller holds the lock.
func (w *worker) sign(conn *conn, c *call) ([]byte, error) {
	if err := c.ctx.Err(); err != nil {
		return nil, fmt.Errorf("%w: %w", hsm.ErrBusy, err)
	}
	k, err := w.key(conn, c.name, c.spki)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(k.object.SPKI, c.spki) {
		return nil, hsm.ErrMismatch
	}
	if err := hsm.CheckKey(c.alg, k.public); err != nil {
		return nil, err
	}
	sig, err := w.signInput(k, c)
	if own, ok := w.ownKey(c.name, k, err); ok {
		k = own
		sig, err = w.signInput(k, c)
	}
	if err != nil {
		return nil, err
	}
	if k.proven.Load() {
		return sig, nil
	}
	if err := hsm.VerifySignature(c.alg, c.spki, c.input, sig); err != nil {
		conn.keys.Delete(c.name)
		delete(w.keys, c.name)
		return nil, fmt.Errorf("%w: what it signed does not verify with the registered public key; do not use the instance: %w", hsm.ErrMismatch, err)
	}
	k.proven.Store(true)
	return sig, nil
}

// signInput signs the input of c. A long message is sent in parts if the token supports that.
func (w *worker) signInput(k *key, c *call) ([]byte, error) {
	if len(c.input) > maxPart {
		sig, err := w.signInParts(c.ctx, k.private, signMechanisms[c.alg], c.input)
		if !errors.Is(err, hsm.ErrUnsupported) {
			return sig, err
		}
	}
	return w.signWith(k, c.alg, c.input)
}

// signMechanisms are made once, because signing must not allocate them.
var signMechanisms = map[lifecycle.Algorithm][]*pkcs11.Mechanism{
	lifecycle.ES256: {pkcs11.NewMechanism(pkcs11.CKM_ECDSA, nil)},
	lifecycle.ES384: {pkcs11.NewMechanism(pkcs11.CKM_ECDSA, nil)},
	lifecycle.EdDSA: {pkcs11.NewMechanism(ckmEdDSA, nil)},
	lifecycle.RS256: {pkcs11.NewMechanism(pkcs11.CKM_RSA_PKCS, nil)},
	lifecycle.RS384: {pkcs11.NewMechanism(pkcs11.CKM_RSA_PKCS, nil)},
	lifecycle.RS512: {pkcs11.NewMechanism(pkcs11.CKM_RSA_PKCS, nil)},
	lifecycle.PS256: {pkcs11.NewMechanism(pkcs11.CKM_RSA_PKCS_PSS, pkcs11.NewPSSParams(pkcs11.CKM_SHA256, pkcs11.CKG_MGF1_SHA256, sha256.Size))},

	lifecycle.MLDSA44: {pkcs11.NewMechanism(ckmMLDSA, nil)},
	lifecycle.MLDSA65: {pkcs11.NewMechanism(ckmMLDSA, nil)},
	lifecycle.MLDSA87: {pkcs11.NewMechanism(ckmMLDSA, nil)},
}

// signWith signs in the worker's own read-only session and not with crypto11's Signer, which
// is a tenth slower, uses read-write sessions, and reuses a session after any error.
func (w *worker) signWith(k *key, alg lifecycle.Algorithm, input []byte) ([]byte, error) {
	if alg.KeyAlgorithm() == lifecycle.RS256 { // CKM_RSA_PKCS only adds the padding
		input = append(hsm.DigestInfoPrefix(alg.Hash()), input...)
	}
	sig, err := w.signRaw(k.private, signMechanisms[alg], input)
	if err != nil || alg != lifecycle.ES256 && alg != lifecycle.ES384 {
		return sig, err
	}
	return hsm.DERFromRaw(sig)
}

func (w *worker) signRaw(private pkcs11.ObjectHandle, mechanism []*pkcs11.Mechanism, input []byte) ([]byte, error) {
	raw, session, err := w.raw()
	if err != nil {
		return nil, err
	}
	if err := raw.SignInit(session, mechanism, private); err != nil {
		return nil, fail("sign", err)
	}
	fault.Reached(fault.SignInHSM)
	sig, err := raw.Sign(session, input)
	if err != nil {
		w.dropSession() // the operation may still be active in it
		if tooLong(input, err) {
			return nil, fmt.Errorf("%w: the token cannot sign a message of %d bytes: %w", hsm.ErrInput, len(input), err)
		}
		return nil, fail("sign", err)
	}
	return sig, nil
}

// tooLong reports whether C_Sign failed because the input exceeds the device's buffer. A YubiHSM 2
// uses generic codes for that, which mean a broken device if the input is short.
func tooLong(input []byte, err error) bool {
	const smallestBuffer = 1024
	code, _ := errors.AsType[pkcs11.Error](err)
	return len(input) > smallestBuffer && (code == pkcs11.CKR_ARGUMENTS_BAD || code == pkcs11.CKR_BUFFER_TOO_SMALL)
}

// ownKey looks up a key again in the worker's own session if another worker's handle is
// invalid there. On some tokens (AWS CloudHSM) handles belong to a session. If the new handle
// is invalid too, the device is broken.
func (w *worker) ownKey(name keyName, k *key, err error) (*key, bool) {
	if err == nil || k.finder == w {
		return nil, false
	}
	if code, ok := errors.AsType[pkcs11.Error](err); !ok || code != pkcs11.CKR_KEY_HANDLE_INVALID && code != pkcs11.CKR_OBJECT_HANDLE_INVALID {
		return nil, false
	}
	pair, err := w.resolve(name, k.object.SPKI)
	if err != nil || !bytes.Equal(pair.object.SPKI, k.object.SPKI) {
		return nil, false
	}
	if w.keys == nil {
		w.keys = map[keyName]*key{}
	}
	own := &key{object: pair.object, public: k.public, private: pair.private, finder: w, of: k}
	w.keys[name] = own
	return own, true
}

// key returns the cached key pair or looks it up. If two workers look up the same id at the
// same time, the second result replaces the first, which is equal.
func (w *worker) key(conn *conn, name keyName, spki []byte) (*key, error) {
	if cached, ok := conn.keys.Load(name); ok {
		k := cached.(*key)
		if own := w.keys[name]; own != nil && own.of == k && w.epoch == conn.epoch {
			return own, nil
		}
		return k, nil
	}
	pair, err := w.resolve(name, spki)
	if err != nil {
		return nil, err
	}
	k := &key{object: pair.object, private: pair.private, finder: w}
	if k.public, err = hsm.ParseSPKI(pair.object.SPKI); err != nil {
		return nil, err
	}
	conn.keys.Store(name, k)
	return k, nil
}
