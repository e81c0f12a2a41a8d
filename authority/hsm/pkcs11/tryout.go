//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
)

// tryOut makes a test signature with the first new key pair of each algorithm, because some
// tokens list a mechanism and then refuse it for keys that only sign. No other signature has
// this text.
func (w *worker) tryOut(spec hsm.Spec, pair located) error {
	if w.store.signs[spec.Alg] {
		return nil
	}
	input := hsm.Digest(spec.Alg, append([]byte(probeDomain), spec.ID[:]...))
	sig, err := w.signWith(&key{private: pair.private}, spec.Alg, input)
	if err == nil {
		err = hsm.VerifySignature(spec.Alg, pair.object.SPKI, input, sig)
	}
	switch {
	case err == nil:
		w.store.signs[spec.Alg] = true
		return nil
	case refusalByCode(err) != noRefusal || errors.Is(err, hsm.ErrUnsupported) || errors.Is(err, hsm.ErrInput) || errors.Is(err, hsm.ErrSignature):
		return w.reject(spec, fmt.Errorf("the token makes such key pairs, and they do not sign: %w", err))
	}
	return err
}

// reject removes the key pair that this call has made. It remembers the reason, so that the
// token does not make more of them.
func (w *worker) reject(spec hsm.Spec, why error) error {
	if _, err := w.search(spec.ID[:]); err != nil {
		return errors.Join(why, err) // the device is broken, so the state of its keys is unknown
	}
	why = fmt.Errorf("%s: %w: %v. After a change of the device restart the node", spec.Alg, hsm.ErrUnsupported, why)
	w.store.unfit.Store(spec.Alg, why)
	w.store.known.Delete(spec.ID)
	if err := w.takeBack(spec.ID); err != nil {
		return &leftError{why, err}
	}
	return why
}

// nameless handles a key pair that was made and cannot be found by its id, because the token
// has stored only a part of it. Such objects must not remain.
func (w *worker) nameless(spec hsm.Spec) error {
	why := fmt.Errorf("%s: %w: the token does not keep a CKA_ID of 16 bytes. For a YubiHSM 2 see docs/reference/key-stores.md", spec.Alg, hsm.ErrUnsupported)
	if w.undo == nil {
		return why
	}
	w.store.unfit.Store(spec.Alg, why)
	if err := w.undo(); err != nil {
		return fmt.Errorf("%w. The pair %q is left on the token: %v", why, spec.Label, err)
	}
	return why
}

// takeBack removes everything that a failed Generate has made with its id.
func (w *worker) takeBack(id hsm.ObjectID) error { return w.removeAll(id[:]) }

// removeAll removes the keys with a CKA_ID, private keys first.
func (w *worker) removeAll(id []byte) error {
	for {
		found, err := w.search(id) // search again each time, because handles may change
		if err != nil || found.empty() {
			return err
		}
		if err := w.remove(append(found.private, found.public...)[0].handle); err != nil {
			return err
		}
	}
}

// leftError says that a rejected key pair is still on the token.
type leftError struct{ why, left error }

func (e *leftError) Error() string {
	return fmt.Sprintf("%v. The pair is left on the token: %v", e.why, e.left)
}

func (e *leftError) Unwrap() []error { return []error{e.why, e.left} }

// tidy tries again to remove a rejected key pair after the module was initialized again,
// because some modules keep a key in use after a failed signature.
func (s *Store) tidy(ctx context.Context, id hsm.ObjectID, err error) error {
	left := (*leftError)(nil)
	for pause := firstPause; errors.As(err, &left) && pause < lastPause; pause *= 2 {
		again := s.add(ctx, func(w *worker) error { return w.takeBack(id) })
		if again == nil {
			return left.why
		}
		if background.Wait(ctx, pause); ctx.Err() != nil {
			return err
		}
	}
	return err
}
