//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
)

// identityKeyLabel is the label of the private data object that holds an identity encryption key.
// The value is encoded like a note, so that a partial write is detected.
const identityKeyLabel = "chancery-identity-key"

var _ hsm.IdentityKeeper = (*Store)(nil)

// IdentityKeys implements hsm.IdentityKeeper.
func (s *Store) IdentityKeys(ctx context.Context) ([][]byte, error) {
	var keys [][]byte // written by the worker, so read it only after the call has succeeded
	err := s.do(ctx, func(w *worker) (err error) {
		keys, err = w.identityKeys()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the identity encryption key from the token: %w", err)
	}
	return keys, nil
}

// CreateIdentityKey implements hsm.IdentityKeeper.
func (s *Store) CreateIdentityKey(ctx context.Context) error {
	err := s.add(ctx, func(w *worker) error {
		if keys, err := w.identityKeys(); err != nil || len(keys) > 0 {
			return err
		}
		key := make([]byte, hsm.IdentityKeySize)
		rand.Read(key) // never fails
		return w.createNote(identityKeyLabel, encodeNote(1, key))
	})
	if err != nil {
		return fmt.Errorf("store the identity encryption key in the token: %w", err)
	}
	return nil
}

func (w *worker) identityKeys() (keys [][]byte, err error) {
	objects, err := w.dataObjects(identityKeyLabel)
	for _, o := range objects {
		if len(o.note) == hsm.IdentityKeySize {
			keys = append(keys, o.note)
		}
	}
	return keys, err
}
