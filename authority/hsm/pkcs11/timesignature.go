//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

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
	closeErr := s.do(ctx, func(*worker) error {
		if own.epoch == s.conn.epoch {
			own.dropSession() // which also removes the key pair
		}
		return nil
	})
	if err := errors.Join(err, closeErr); err != nil {
		return 0, fmt.Errorf("time a signature: %w", err)
	}
	return took, nil
}

// withoutRecovery hides a device error from the lane. A token that has no session keys, or no session
// to spare, must not be reconnected for that.
func withoutRecovery(err error) error {
	if broken(err) {
		return errors.New(err.Error())
	}
	return err
}
