//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// Destroy implements hsm.KeyStore. After ErrUnavailable the key pair may be complete, partly
// removed or gone. A repeated call continues.
func (s *Store) Destroy(ctx context.Context, id hsm.ObjectID, spki []byte) error {
	spki = bytes.Clone(spki)
	err := s.destroyAlone(ctx, func(w *worker) error { return w.destroy(id, spki) })
	if err != nil {
		return fmt.Errorf("destroy: %w", err)
	}
	return nil
}

func (w *worker) destroy(id hsm.ObjectID, spki []byte) error {
	pair, err := w.locate(id)
	switch {
	case err == nil && !bytes.Equal(pair.object.SPKI, spki):
		return fmt.Errorf("key %s: %w", id, hsm.ErrMismatch)
	case err == nil:
		// Remove the private key first. If the process ends in between, the public key
		// remains and identifies the pair. A private key alone could not be identified.
		if err := w.remove(pair.private); err != nil {
			return fmt.Errorf("key %s: %w", id, err)
		}
		if pair.public, err = w.leftPublic(id, spki); err != nil {
			return err
		}
	case isAbsent(err) && pair.public != 0:
		// If the public key is the right one, an earlier call ended after it had removed the
		// private key.
		left, leftErr := w.publicKey(pair.public)
		if leftErr != nil || !bytes.Equal(left, spki) {
			return err
		}
	default:
		return err
	}
	// From here on the key cannot sign, and its absence is no error.
	w.store.known.Delete(id)
	w.store.made.Delete(id)
	w.store.conn.keys.Delete(keyName{id: id})
	if pair.public != 0 {
		if err := w.remove(pair.public); err != nil {
			return fmt.Errorf("key %s: %w", id, err)
		}
	}
	return w.confirmGone(id, pair.private, pair.public)
}

// leftPublic looks up the public key again, because some tokens remove it with the private
// key and reuse its handle.
func (w *worker) leftPublic(id hsm.ObjectID, spki []byte) (pkcs11.ObjectHandle, error) {
	found, err := w.search(id[:])
	if err != nil {
		return 0, fmt.Errorf("key %s: look for its public half: %w", id, err)
	}
	for _, h := range found.public {
		if left, err := w.publicKey(h.handle); err == nil && bytes.Equal(left, spki) {
			return h.handle, nil
		}
	}
	return 0, nil
}

// remove destroys an object that may be a key, and so restarts any scan.
func (w *worker) remove(handle pkcs11.ObjectHandle) error {
	w.generation++
	return w.destroyObject(handle)
}

func (w *worker) destroyObject(handle pkcs11.ObjectHandle) error {
	raw, session, err := w.raw()
	if err != nil {
		return err
	}
	if err := raw.DestroyObject(session, handle); err != nil {
		return fail("destroy object", err)
	}
	return nil
}

// confirmGone verifies with two look-ups that nothing is left, by id and in a list of
// everything, because some tokens use different indexes for them. Of that list it reads only
// the removed handles, because all signing waits meanwhile.
func (w *worker) confirmGone(id hsm.ObjectID, removed ...pkcs11.ObjectHandle) error {
	byID, err := w.search(id[:])
	if err != nil {
		return fmt.Errorf("key %s: confirm destruction: %w", id, err)
	}
	handles, err := w.handles(nil)
	if err != nil {
		return fmt.Errorf("key %s: confirm destruction: %w", id, err)
	}
	var all halves
	for _, handle := range handles {
		if !slices.Contains(removed, handle) {
			continue
		}
		if err := w.sort(&all, handle); err != nil {
			return fmt.Errorf("key %s: confirm destruction: %w", id, err)
		}
	}
	same := func(h half) bool { return bytes.Equal(h.id, id[:]) }
	if len(byID.private)+len(byID.public) > 0 || slices.ContainsFunc(all.private, same) || slices.ContainsFunc(all.public, same) {
		return fmt.Errorf("key %s: the token confirmed the destruction and still shows the object: %w", id, hsm.ErrUnavailable)
	}
	return nil
}
