//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// signSlowly creates many signatures at once on a slow device, and returns how many were rejected.
func signSlowly(t *testing.T, tokens *faulty, s *Store, ref hsm.Ref) (rejected int) {
	t.Helper()
	const calls = 48
	tokens.set(t, "slow.C_Sign", 2)
	tokens.set(t, "hang.C_Sign", 0)
	errs := make([]error, calls)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { _, errs[i] = s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "m")) })
	}
	eventually(t, "all calls are queued", func() bool { return s.signers.pending.Load() == calls })
	tokens.clear(t, "hang.C_Sign")
	wg.Wait()
	for _, err := range errs {
		if errors.Is(err, hsm.ErrBusy) {
			rejected++
		} else if err != nil {
			t.Error(err)
		}
	}
	return rejected
}

func TestWorkersGrow(t *testing.T) {
	for name, concurrency := range map[string]int{"default": 0, "explicit": 2} {
		t.Run(name, func(t *testing.T) {
			tokens := newFaulty(t, "a")
			cfg := tokens.Config("a")
			cfg.Concurrency = concurrency
			s := open(t, cfg)
			rejected := signSlowly(t, tokens, s, hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256))
			if workers := len(s.signers.running()); rejected > 0 || (workers > s.cfg.Concurrency) != (concurrency == 0) {
				t.Errorf("%d workers, starting from %d; %d calls rejected", workers, s.cfg.Concurrency, rejected)
			}
		})
	}
}

func TestGrowthKeepsToReportedSessions(t *testing.T) {
	s := &Store{cfg: hsm.Config{Driver: hsm.DriverPKCS11}.WithDefaults(), log: testLog(t)}
	if err := s.fitSessions(token{info: pkcs11.TokenInfo{MaxSessionCount: 20}}); err != nil || s.cfg.MaxConcurrency != 12 {
		t.Errorf("at most %d workers with 20 sessions, want 12 (%v)", s.cfg.MaxConcurrency, err)
	}
}

func TestAddedWorkerWithoutSession(t *testing.T) {
	tokens := newFaulty(t, "a")
	cfg := tokens.Config("a")
	cfg.Concurrency, cfg.MaxConcurrency = 1, 8
	s := open(t, cfg)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	hsmtest.SignAndVerify(t, s, ref, "opens the first session")
	epoch := s.conn.epoch
	tokens.set(t, "rv.C_OpenSession", pkcs11.CKR_SESSION_COUNT)
	if rejected := signSlowly(t, tokens, s, ref); rejected > 0 {
		t.Errorf("%d calls were rejected", rejected)
	}
	eventually(t, "the limit falls", func() bool { return s.signers.limit.Load() == 1 })
	if s.conn.epoch != epoch {
		t.Error("the store reconnected")
	}
}

func TestOnlyRefusalsLowerTheLimit(t *testing.T) {
	tokens := newFaulty(t, "a")
	cfg := tokens.Config("a")
	cfg.Concurrency, cfg.MaxConcurrency = 1, 8
	s := open(t, cfg)
	for _, c := range []struct {
		code uint
		want int64
	}{{pkcs11.CKR_DEVICE_ERROR, 8}, {pkcs11.CKR_DEVICE_MEMORY, 4}} {
		tokens.set(t, "rv.C_OpenSession", c.code)
		s.signers.workers[5].connect()
		if got := s.signers.limit.Load(); got != c.want {
			t.Errorf("limit after %v = %d, want %d", pkcs11.Error(c.code), got, c.want)
		}
	}
}

func TestHangAfterGrowth(t *testing.T) {
	tokens := newFaulty(t, "a")
	cfg := tokens.Config("a")
	cfg.Concurrency, cfg.MaxConcurrency, cfg.AbandonAfter, cfg.Exit = 1, 8, time.Hour, func(string) {}
	s := open(t, cfg)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	signSlowly(t, tokens, s, ref)
	eventually(t, "the added workers are idle", func() bool {
		return !slices.ContainsFunc(s.signers.workers, func(w *worker) bool { return w.sinceAt.Load() != 0 })
	})
	tokens.set(t, "hang.C_Sign", 0)
	defer tokens.clear(t, "hang.C_Sign")
	abandon(t, tokens, failingSign(t, s, ref))
	backdate(s.signers, 2*time.Hour)
	if reason := s.hung(); reason != "" {
		t.Errorf("other workers have just signed: %s", reason)
	}
	s.signers.signedAt.Add(-int64(2 * time.Hour))
	if s.hung() == "" {
		t.Errorf("no hang reported with %d workers", len(s.signers.running()))
	}
}
