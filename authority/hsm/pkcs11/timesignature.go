//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var errStoresSessionKeys = fmt.Errorf("%w: the token stores session keys permanently", hsm.ErrUnsupported)

// TimeSignature implements hsm.SignatureTimer with a session key.
//
// Generating the key may exclude all other calls, and the admin lane also writes the rollback guard.
// So the signature, which may be slow, is a separate call in the signers' lane. The steps share one
// session, and none is abandoned, because the session must be closed after the last.
func (s *Store) TimeSignature(ctx context.Context) (took time.Duration, err error) {
	if err := s.ready(ctx); err != nil {
		return 0, err
	}
	if !slices.Contains(s.algorithms(), string(lifecycle.ES256)) { // an RSA pair would occupy the device for seconds
		return 0, fmt.Errorf("time a signature: %w: %s", hsm.ErrUnsupported, lifecycle.ES256)
	}
	if s.storesSessionKeys.Load() {
		return 0, fmt.Errorf("time a signature: %w", errStoresSessionKeys)
	}
	if !s.listing.TryLock() {
		return 0, fmt.Errorf("time a signature: %w: the key pairs are being listed", hsm.ErrBusy)
	}
	defer s.listing.Unlock()
	ctx = context.WithoutCancel(ctx)
	own := &worker{store: s, lane: s.admin, writes: true}
	var pair sessionPair
	err = s.add(ctx, func(*worker) (err error) {
		if pair, err = own.generateSessionPair(lifecycle.ES256); err != nil {
			own.dropSession()
		}
		return withoutRecovery(err)
	})
	if err != nil {
		return 0, fmt.Errorf("time a signature: %w", err)
	}
	sign := func(*worker) error {
		if own.epoch != s.conn.epoch { // the handle may now be that of another key
			return errors.New("the token was reconnected")
		}
		began := time.Now()
		_, err := own.signWith(&key{private: pair.private}, pair.alg, hsm.Digest(pair.alg, []byte(probeDomain)))
		took = time.Since(began)
		return withoutRecovery(err)
	}
	_, err = s.signers.submit(s, &call{ctx: ctx, run: sign, once: true, done: make(chan struct{}, 1)})
	if err := errors.Join(err, s.endSessionPair(ctx, own, pair.id)); err != nil {
		return 0, fmt.Errorf("time a signature: %w", err)
	}
	return took, nil
}

// endSessionPair closes own's session, and checks that the key pair is gone with it. A token that
// ignores CKA_TOKEN would otherwise fill up with them.
func (s *Store) endSessionPair(ctx context.Context, own *worker, id hsm.ObjectID) error {
	// This bypasses the lane, which refuses calls while it is full.
	if err := s.module.enter(ctx, false); err != nil {
		return err
	}
	if s.conn != nil && own.epoch == s.conn.epoch {
		own.dropSession()
	}
	s.module.leave(false)

	var left pkcs11.ObjectHandle
	err := s.do(ctx, func(w *worker) (err error) {
		left, err = w.anyHalf(id)
		return err
	})
	if err != nil || left == 0 {
		return err
	}
	s.storesSessionKeys.Store(true)
	return errors.Join(errStoresSessionKeys, s.destroyAlone(ctx, func(w *worker) error {
		for range 2 { // removing one half may change the handle of the other
			half, err := w.anyHalf(id)
			if err != nil || half == 0 {
				return err
			}
			if err := w.remove(half); err != nil {
				return err
			}
		}
		return nil
	}))
}

// anyHalf returns the private key with an id, or else the public key, or else 0.
func (w *worker) anyHalf(id hsm.ObjectID) (pkcs11.ObjectHandle, error) {
	found, err := w.search(id[:])
	for _, h := range slices.Concat(found.private, found.public) {
		if bytes.Equal(h.id, id[:]) { // do not rely on the token's search before destroying
			return h.handle, nil
		}
	}
	return 0, err
}

// withoutRecovery hides a device error from the lane. A token that has no session keys, or no session
// to spare, must not be reconnected for that.
func withoutRecovery(err error) error {
	if broken(err) {
		return errors.New(err.Error())
	}
	return err
}
