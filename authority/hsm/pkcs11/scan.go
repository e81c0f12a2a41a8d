//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"

	"github.com/miekg/pkcs11"
)

// errStaleHandles means that a scan's handles may now refer to other objects.
var errStaleHandles = errors.New("the token's keys changed during the listing")

// A scan reads all keys of the token. That takes minutes on a network HSM, so each object gets its own
// call in the admin lane, and other calls run in between.
type scan struct {
	store           *Store
	private, public []pkcs11.ObjectHandle
	generation      uint64 // of the handles
}

// scanKeys lists the handles of all keys and calls read. It starts over if they become stale.
func (s *Store) scanKeys(ctx context.Context, read func(*scan) error) error {
	for recovered := false; ; {
		sc := &scan{store: s}
		if err := s.do(ctx, sc.begin); err != nil {
			return err
		}
		switch err := read(sc); {
		case errors.Is(err, errStaleHandles):
		case broken(err) && !recovered:
			recovered = true
		default:
			return err
		}
	}
}

func (sc *scan) begin(w *worker) (err error) {
	if sc.private, err = w.ofClass(pkcs11.CKO_PRIVATE_KEY); err != nil {
		return err
	}
	sc.public, err = w.ofClass(pkcs11.CKO_PUBLIC_KEY)
	sc.generation = w.generation
	return err
}

// step runs one call, unless the handles are stale. After an error, run may still be running.
func (sc *scan) step(ctx context.Context, run func(*worker) error) error {
	return sc.store.manage(&call{ctx: ctx, once: true, run: func(w *worker) error {
		if _, _, err := w.raw(); err != nil {
			return err
		}
		if w.generation != sc.generation {
			return errStaleHandles
		}
		return run(w)
	}})
}

// each runs one step for each handle.
func (sc *scan) each(ctx context.Context, handles []pkcs11.ObjectHandle, visit func(*worker, pkcs11.ObjectHandle) error) error {
	for _, handle := range handles {
		if err := sc.step(ctx, func(w *worker) error { return visit(w, handle) }); err != nil {
			return err
		}
	}
	return nil
}
