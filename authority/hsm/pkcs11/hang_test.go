//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// hangingStore opens a store whose time limit expires only through backdate.
func hangingStore(t *testing.T, tokens *faulty, exits chan string) (*Store, hsm.Ref) {
	t.Helper()
	cfg := tokens.Config("a")
	cfg.Concurrency, cfg.QueueMax, cfg.AbandonAfter = 2, 8, time.Hour
	cfg.Exit = func(reason string) { exits <- reason }
	s := open(t, cfg)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	hsmtest.SignAndVerify(t, s, ref, "before")
	return s, ref
}

// backdate makes the hanging calls of a lane older by d.
func backdate(l *lane, d time.Duration) {
	for _, w := range l.workers {
		if w.sinceAt.Load() != 0 {
			w.sinceAt.Add(-int64(d))
		}
	}
}

// abandon starts a call and expires its deadline once it hangs in the device.
func abandon(t *testing.T, tokens *faulty, call func(context.Context) error) {
	t.Helper()
	ctx, expire := hsmtest.ManualDeadline()
	before, result := tokens.count(t, "hang"), make(chan error, 1)
	go func() { result <- call(ctx) }()
	eventually(t, "the call hangs", func() bool { return tokens.count(t, "hang") > before })
	expire()
	if err := <-result; !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, hsm.ErrUnavailable) {
		t.Errorf("call into a hung device: %v, want DeadlineExceeded and ErrUnavailable", err)
	}
}

// failingSign returns a call that must not produce a signature.
func failingSign(t *testing.T, s *Store, ref hsm.Ref) func(context.Context) error {
	return func(ctx context.Context) error {
		sig, err := s.Sign(ctx, ref, hsmtest.InputFor(ref.Alg, "m"))
		if sig != nil {
			t.Errorf("a hung device signed: %x", sig)
		}
		return err
	}
}

func TestHungDeviceEndsTheProcess(t *testing.T) {
	tokens := newFaulty(t, "a")
	exits := make(chan string, 1)
	s, ref := hangingStore(t, tokens, exits)
	tokens.set(t, "hang.C_Sign", 0)
	sign := failingSign(t, s, ref)
	for range 2 {
		abandon(t, tokens, sign)
	}
	// Both slots are taken by calls nobody waits for any more.
	if err := sign(hsmtest.ExpireOnWait()); !errors.Is(err, hsm.ErrBusy) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("third call: %v, want ErrBusy and DeadlineExceeded", err)
	}
	if reason := s.hung(); reason != "" {
		t.Errorf("before the time limit: %s", reason)
	}
	backdate(s.signers, s.cfg.AbandonAfter)
	select {
	case reason := <-exits:
		if !strings.Contains(reason, "all 2 calls") {
			t.Errorf("reason: %s", reason)
		}
	case <-time.After(time.Minute):
		t.Error("the process would go on with a hung device")
	}
	tokens.clear(t, "hang.C_Sign") // lets the threads go, so that Close can finish
}

func TestOneHungCallDoesNotEndTheProcess(t *testing.T) {
	tokens := newFaulty(t, "a")
	exits := make(chan string, 1)
	s, ref := hangingStore(t, tokens, exits)
	tokens.set(t, "hang.C_Sign", 0)
	abandon(t, tokens, failingSign(t, s, ref))
	backdate(s.signers, s.cfg.AbandonAfter)
	limit := int64(s.cfg.AbandonAfter)
	stuck := func() (n int) {
		for _, w := range s.signers.workers {
			if since := w.sinceAt.Load(); since != 0 && stamp()-since > limit {
				n++
			}
		}
		return n
	}
	eventually(t, "one worker hung past the limit", func() bool { return stuck() == 1 })
	if reason := s.hung(); reason != "" {
		t.Errorf("one of two slots hangs: %s", reason)
	}
	tokens.clear(t, "hang.C_Sign")
	hsmtest.SignAndVerify(t, s, ref, "the other slot")
	eventually(t, "the hung call came back", func() bool { return stuck() == 0 })
	select {
	case reason := <-exits:
		t.Errorf("exited: %s", reason)
	default:
	}
}

// TestHungGenerationEndsTheProcess: signing goes on beside it, and no key could ever be made
// or looked up again.
func TestHungGenerationEndsTheProcess(t *testing.T) {
	tokens := newFaulty(t, "a")
	tokens.set(t, "maker", 1) // SoftHSM generates exclusively
	exits := make(chan string, 1)
	s, ref := hangingStore(t, tokens, exits)
	tokens.set(t, "hang.C_GenerateKeyPair", 0)
	spec := hsmtest.SpecFor(t, lifecycle.ES256)
	abandon(t, tokens, func(ctx context.Context) error {
		_, err := s.Generate(ctx, spec)
		return err
	})
	hsmtest.SignAndVerify(t, s, ref, "beside it")
	backdate(s.admin, (exclusivePatience-1)*s.cfg.AbandonAfter)
	if reason := s.hung(); reason != "" {
		t.Errorf("before the time limit: %s", reason)
	}
	backdate(s.admin, s.cfg.AbandonAfter)
	select {
	case reason := <-exits:
		if !strings.Contains(reason, "generation") {
			t.Errorf("reason: %s", reason)
		}
	case <-time.After(time.Minute):
		t.Error("the process would go on without ever making a key")
	}
	tokens.clear(t, "hang.C_GenerateKeyPair")
}

// TestSlowRSAGeneration imitates a YubiHSM 2, on which signatures wait for an RSA key generation.
func TestSlowRSAGeneration(t *testing.T) {
	for name, generate := range map[string]func(context.Context, *Store, hsm.Spec) error{
		"signing key": func(ctx context.Context, s *Store, spec hsm.Spec) error {
			_, err := s.Generate(ctx, spec)
			return err
		},
		"transport key": func(ctx context.Context, s *Store, spec hsm.Spec) error {
			_, err := s.TransportKey(ctx, spec.ID)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			tokens := newProfile(t, "yubihsm2")
			s, ref := hangingStore(t, tokens, make(chan string, 1))
			spec, limit := hsmtest.SpecFor(t, lifecycle.RS256), s.cfg.AbandonAfter
			tokens.set(t, "hang.C_GenerateKeyPair", 0)
			tokens.set(t, "hang.C_Sign", 0)
			defer tokens.clear(t, "hang.C_Sign")
			abandon(t, tokens, func(ctx context.Context) error { return generate(ctx, s, spec) })
			for range 2 {
				abandon(t, tokens, failingSign(t, s, ref))
			}
			want := func(when, reason string) {
				t.Helper()
				if got := s.hung(); (got == "") != (reason == "") || !strings.Contains(got, reason) {
					t.Errorf("%s: hung() = %q, want %q", when, got, reason)
				}
			}
			backdate(s.signers, 9*limit)
			backdate(s.admin, 9*limit)
			s.rsaBeganAt.Add(-int64(9 * limit))
			want("during a slow generation", "")
			s.rsaBeganAt.Add(-int64(limit))
			want("during a generation that hangs", "RSA key generation")

			tokens.set(t, "hang.C_FindObjectsInit", 0) // holds the admin call after the generation
			tokens.clear(t, "hang.C_GenerateKeyPair")
			eventually(t, "the generation ends", func() bool { return s.rsaBeganAt.Load() == 0 })
			want("right after the generation", "")
			s.rsaEndedAt.Add(-int64(limit))
			want("if the signers do not resume", "all 2 calls")
			tokens.clear(t, "hang.C_FindObjectsInit")
		})
	}
}
