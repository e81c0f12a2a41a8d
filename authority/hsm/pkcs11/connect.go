//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"fmt"
	"strings"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// connect finds the token, logs in and reads its mechanisms. The caller holds the module's
// lock exclusively.
func (s *Store) connect() error {
	if err := s.module.wake(s.cfg.InitArgs); err != nil {
		return err
	}
	t, err := s.preflight()
	if err != nil {
		return err
	}
	if err := s.fitSessions(t); err != nil {
		return err
	}
	if t.info.Flags&pkcs11.CKF_USER_PIN_COUNT_LOW != 0 {
		s.log.Warn("a wrong PIN was given to the token since the last good login", "node", s.cfg.NodeName, "token", t.info.Label)
	}
	if t.info.Flags&pkcs11.CKF_USER_PIN_INITIALIZED == 0 { // some tokens never set this flag
		s.log.Warn("token says that it has no user PIN; trying to log in anyway", "node", s.cfg.NodeName, "token", t.info.Label)
	}
	login, err := s.login(t)
	if err != nil {
		return err
	}
	s.module.epoch++
	s.conn = &conn{epoch: s.module.epoch, token: t, login: login}
	table, err := s.readMechanisms(t.slot)
	if err != nil {
		s.disconnect()
		return err
	}
	s.mechanisms.Store(table)
	s.conn.p11 = s.openContext(t)
	s.serial = t.info.SerialNumber
	// With SoftHSM, a few calls in a thousand fail if they run at the same time as a
	// generation.
	if strings.Contains(t.info.ManufacturerID, "SoftHSM") {
		s.module.oneByOne.Store(true)
	}
	s.detectWrappable()
	s.setHealth("")
	return nil
}

// preflight selects the token and checks everything that is possible without the PIN, so that
// a login is attempted only if it should succeed.
func (s *Store) preflight() (token, error) {
	all, unread, err := s.module.tokens()
	if err != nil {
		return token{}, err
	}
	t, err := pick(all, s.wanted)
	if err != nil && len(unread) > 0 {
		return token{}, fmt.Errorf("%w. Not readable: %s", err, strings.Join(unread, ", "))
	}
	if err != nil {
		return token{}, err
	}
	if s.serial != "" && t.info.SerialNumber != s.serial {
		return token{}, fmt.Errorf("select token: %w: token %q now has serial %s, it had %s: this is another device. Put the first one back, or restart the node with it",
			hsm.ErrUnavailable, t.info.Label, t.info.SerialNumber, s.serial)
	}
	if err := t.checkPINState(s.cfg.LoginUnsure); err != nil {
		return token{}, err
	}
	return t, admitPIN(s.module, t, s.pin)
}

// login makes one attempt, in a session that stays open, because a token ends the login with
// its last session.
func (s *Store) login(t token) (pkcs11.SessionHandle, error) {
	raw := s.module.raw
	session, err := s.openSession(t.slot, false)
	if err != nil {
		return 0, fail("open session on token "+t.String(), err)
	}
	if s.cfg.BeforeLogin != nil {
		s.cfg.BeforeLogin()
	}
	err = raw.Login(session, pkcs11.CKU_USER, string(s.pin))
	if err == nil || errors.Is(err, pkcs11.Error(pkcs11.CKR_USER_ALREADY_LOGGED_IN)) {
		notePIN(s.module, t, s.pin, true)
		return session, nil
	}
	_ = raw.CloseSession(session) // the error of the login matters more
	if errors.Is(err, pkcs11.Error(pkcs11.CKR_USER_PIN_NOT_INITIALIZED)) {
		// Every new token is in this state until someone sets its PIN. It counts no failed attempts yet.
		return 0, fail("log in to token "+t.String(), fmt.Errorf("it has no user PIN; set the one in pin_file with the vendor's tool (%w)", err))
	}
	if code, ok := errors.AsType[pkcs11.Error](err); ok && pinRefusals[code] {
		notePIN(s.module, t, s.pin, false)
		return 0, refusedPIN(t.info.Label, code)
	}
	return 0, fail("log in to token "+t.String(), err)
}

// disconnect closes all sessions of the store. The caller holds the lock exclusively, so no
// call is in the device.
func (s *Store) disconnect() {
	if s.conn == nil {
		return
	}
	old := s.conn
	s.conn = nil
	for _, l := range []*lane{s.signers, s.admin} {
		if l != nil {
			l.dropSessions()
		}
	}
	if old.p11 != nil {
		if err := closeContext(old.p11); err != nil {
			s.log.Warn("token connection did not close cleanly", "node", s.cfg.NodeName, "err", err)
		}
	}
	_ = s.module.raw.CloseSession(old.login) // it may be broken
	noteLogout(s.module, old.token)
}

// reconnect connects after a recovery has closed everything. It records the result in Health,
// because no caller may be waiting for it.
func (s *Store) reconnect() error {
	err := s.connect()
	if err == nil {
		// Look for the known keys, so that a wiped token is noticed at once and not at the
		// next signature.
		if err = s.recheckKnown(); err != nil {
			s.disconnect()
		}
	}
	if err == nil {
		s.log.Warn("token connection recovered", "node", s.cfg.NodeName, "serial", s.serial, "epoch", s.conn.epoch)
		return nil
	}
	if errors.Is(err, hsm.ErrLocked) {
		s.locked.Store(true)
		s.log.Error("token refused the PIN; signing stops until restart", "node", s.cfg.NodeName, "err", err)
		s.setHealth(err.Error())
	} else {
		s.setHealth(err.Error() + ". It is tried again on its own; check the token, its cable or network, and the module's log")
	}
	return fmt.Errorf("recover token: %w", err)
}
