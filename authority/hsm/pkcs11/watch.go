//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/hsm/internal/stall"
)

// Time limits, in multiples of AbandonAfter.
const (
	exclusivePatience = 4  // for a look-up, generation, destruction or recovery
	rsaTimeoutFactor  = 10 // for generating one RSA key, which can take a YubiHSM 2 four minutes
)

// beginRSA tells the watchdog that the admin worker is generating an RSA key, until it calls end.
func (s *Store) beginRSA() (end func()) {
	s.rsaBeganAt.Store(stamp())
	return func() {
		s.rsaEndedAt.Store(stamp()) // first, so that hung sees at least one of the two stamps
		s.rsaBeganAt.Store(0)
	}
}

// watch looks for hung calls, and repairs a lost connection in the background, so that a node
// recovers even without requests.
func (s *Store) watch() {
	tick := time.NewTicker(min(s.cfg.AbandonAfter/8, time.Second))
	defer tick.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-tick.C:
		}
		if reason := s.hung(); reason != "" && stall.Confirm(func() bool { return s.hung() != "" }) {
			s.cfg.Exit(reason)
			return
		}
		s.repair()
	}
}

// hung returns why the process must end, "" if it need not.
//
// Some devices block every session while they generate an RSA key. During that time only the
// generation itself can time out, and afterwards the time limits of waiting calls restart.
func (s *Store) hung() string {
	now, limit := stamp(), int64(s.cfg.AbandonAfter)
	if since := s.rsaBeganAt.Load(); since != 0 {
		if now-since <= rsaTimeoutFactor*limit {
			return ""
		}
		return fmt.Sprintf("token %s: an RSA key generation has been inside the PKCS#11 module for %v. Only a new process can load the module afresh",
			s.tokenName(), rsaTimeoutFactor*s.cfg.AbandonAfter)
	}
	resumed := s.rsaEndedAt.Load()
	overdue := func(since, limit int64) bool {
		return since != 0 && now-since > limit && (resumed == 0 || now-resumed > limit)
	}
	if overdue(s.module.exclusiveAt.Load(), exclusivePatience*limit) {
		return fmt.Sprintf("token %s: a generation, destruction or recovery has been inside the PKCS#11 module for %v. Only a new process can load the module afresh",
			s.tokenName(), exclusivePatience*s.cfg.AbandonAfter)
	}
	if overdue(s.admin.workers[0].sinceAt.Load(), exclusivePatience*limit) {
		return fmt.Sprintf("token %s: a look-up, generation or destruction has been inside the PKCS#11 module for %v. Only a new process can load the module afresh",
			s.tokenName(), exclusivePatience*s.cfg.AbandonAfter)
	}
	signers, stuck := s.signers.running(), 0
	for _, w := range signers {
		if overdue(w.sinceAt.Load(), limit) {
			stuck++
		}
	}
	// On a quiet node, it could take hours until each of the added workers gets a call.
	if stuck < len(signers) && (int64(stuck) < s.signers.initial || now-s.signers.signedAt.Load() <= limit) {
		return ""
	}
	return fmt.Sprintf("token %s: all %d calls have been inside the PKCS#11 module for more than %v. Only a new process can load the module afresh",
		s.tokenName(), stuck, s.cfg.AbandonAfter)
}

// repair connects again if the connection is lost. Health already contains its error.
func (s *Store) repair() {
	if s.locked.Load() || s.Health().OK {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), exclusiveWait)
	defer cancel()
	if err := s.module.enter(ctx, false); err != nil {
		return
	}
	down := s.conn == nil
	s.module.leave(false)
	if down {
		_ = s.module.recover(ctx, s, 0) // reconnect records the error in Health
	}
}
