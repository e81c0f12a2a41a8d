//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"fmt"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// raw returns the worker's session. In a new epoch it opens a new one.
func (w *worker) raw() (*pkcs11.Ctx, pkcs11.SessionHandle, error) {
	ctx, conn := w.store.module.raw, w.store.conn
	if w.session != 0 && w.epoch == conn.epoch {
		return ctx, w.session, nil
	}
	session, err := w.store.openSession(conn.token.slot, w.writes)
	if w.added && errors.Is(err, pkcs11.Error(pkcs11.CKR_SESSION_COUNT)) {
		w.sessionDenied()
		return nil, 0, fmt.Errorf("open session: %w: %w", hsm.ErrBusy, err)
	}
	if err != nil {
		return nil, 0, fail("open session", err)
	}
	w.session, w.epoch, w.keys = session, conn.epoch, nil
	w.generation++
	return ctx, session, nil
}

// openSession opens a read-only session if that is enough. On a token without read-only
// sessions (AWS CloudHSM before 5.5) it opens a read-write one.
func (s *Store) openSession(slot uint, writes bool) (pkcs11.SessionHandle, error) {
	raw := s.module.raw
	if !writes && !s.writing.Load() {
		session, err := raw.OpenSession(slot, pkcs11.CKF_SERIAL_SESSION)
		if refusalByCode(err) == noRefusal {
			return session, err
		}
	}
	session, err := raw.OpenSession(slot, pkcs11.CKF_SERIAL_SESSION|pkcs11.CKF_RW_SESSION)
	if err == nil && !writes {
		s.writing.Store(true)
	}
	return session, err
}

// dropSession closes a session in which an operation may still be active.
func (w *worker) dropSession() {
	if w.session == 0 {
		return
	}
	_ = w.store.module.raw.CloseSession(w.session) // it is broken or becomes invalid anyway
	w.session = 0
}

func (l *lane) dropSessions() {
	for _, w := range l.workers {
		w.dropSession()
	}
}
