//go:build unix

package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// eventually polls a condition.
func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(2 * time.Millisecond) {
		if condition() {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("never happened: %s", what)
		}
	}
}

func closeAtEnd(t testing.TB, ks hsm.KeyStore) {
	t.Cleanup(func() {
		if err := ks.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
}

// TestEndOfTheProcess: who waits hears that the outcome is unknown, whoever comes next that
// there is no key store, and the next process has the same keys.
func TestEndOfTheProcess(t *testing.T) {
	var now atomic.Pointer[inside]
	s := openInside(t, hsmtest.SoftConfig(t), func(p *inside) { now.Store(p) })
	closeAtEnd(t, s)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	first := now.Load()
	first.store.hold()
	failed := make(chan error)
	for range 3 {
		go func() {
			_, err := s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "inside"))
			failed <- err
		}()
	}
	eventually(t, "three calls are inside", func() bool { return len(first.store.queue) == 3 })
	first.kill()
	for range 3 {
		if err := <-failed; !errors.Is(err, hsm.ErrUnavailable) || !strings.Contains(err.Error(), "the process inside ended") {
			t.Errorf("a call inside: %v", err)
		}
	}
	eventually(t, "it signs again", func() bool {
		_, err := s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "again"))
		if err != nil && !errors.Is(err, hsm.ErrUnavailable) {
			t.Fatal(err)
		}
		return err == nil
	})
	if h := s.Health(); !h.OK || s.Restarts() != 1 {
		t.Errorf("afterwards: %+v, %d restarts", h, s.Restarts())
	}
}

// ending opens a key store whose first process works. before decides over the others.
func ending(t *testing.T, before func(n int, p *inside, c hsm.Config) error) (s *Store, started *atomic.Int64, first *inside) {
	t.Helper()
	started = new(atomic.Int64)
	c := hsmtest.SoftConfig(t)
	s, err := open(hsmtest.Context(t), c, startInside(func(p *inside) {
		if started.Add(1) == 1 {
			first = p
		}
	}, func(p *inside, c hsm.Config) error {
		if n := int(started.Load()); n > 1 {
			return before(n, p, c)
		}
		return nil
	}), false, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, s)
	return s, started, first
}

// TestOpensLater: a node starts without its token, and signs when the token is there.
func TestOpensLater(t *testing.T) {
	var there atomic.Bool
	start := startInside(func(*inside) {}, func(*inside, hsm.Config) error {
		if there.Load() {
			return nil
		}
		return fmt.Errorf("%w: the token is not there", hsm.ErrUnavailable)
	})
	s, err := open(hsmtest.Context(t), hsmtest.SoftConfig(t), start, true, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, s)
	_, err = s.Inventory(hsmtest.Context(t))
	if h := s.Health(); h.OK || !strings.Contains(h.Why, "the token is not there") || !errors.Is(err, hsm.ErrUnavailable) || !errors.Is(s.Check(lifecycle.ES256, 0), hsm.ErrUnavailable) {
		t.Errorf("without the token: %+v, %v", h, err)
	}
	there.Store(true)
	eventually(t, "it works", func() bool { return s.Health().OK })
	if err := s.Check(lifecycle.ES256, 0); err != nil {
		t.Error(err)
	}
	if _, err := s.Inventory(hsmtest.Context(t)); err != nil {
		t.Error(err)
	}
}

// TestRefusedPINIsFinal: the PIN that a token refused is given to no further process.
func TestRefusedPINIsFinal(t *testing.T) {
	s, started, first := ending(t, func(_ int, _ *inside, c hsm.Config) error {
		c.BeforeLogin()
		return fmt.Errorf("%w: by order of the test", hsm.ErrLocked)
	})
	serial := s.Health().Token
	first.kill()
	eventually(t, "it is locked", func() bool { return s.Health().Locked })
	_, err := s.Inventory(hsmtest.Context(t))
	if h := s.Health(); !errors.Is(err, hsm.ErrLocked) || errors.Is(err, hsm.ErrUnavailable) || h.OK || h.Token != serial || !strings.Contains(h.Why, "by order of the test") {
		t.Errorf("after a refused PIN: %+v, %v", h, err)
	}
	s.tended.Wait() // nobody is left who could start a process
	if n := started.Load(); n != 2 {
		t.Errorf("%d processes were started, want 2", n)
	}
}

// TestEndsInsideALogin: a process that ends inside a login may have used up an attempt.
func TestEndsInsideALogin(t *testing.T) {
	var unsure []bool
	s, started, first := ending(t, func(_ int, p *inside, c hsm.Config) error {
		unsure = append(unsure, c.LoginUnsure)
		c.BeforeLogin()
		p.kill()
		return errors.New("it has ended")
	})
	first.kill()
	eventually(t, "it is locked", func() bool { return s.Health().Locked })
	s.tended.Wait()
	if n := started.Load(); n != 1+mostUnsure || fmt.Sprint(unsure) != "[false true true]" {
		t.Errorf("%d processes were started, want %d; unsure were %v", n, 1+mostUnsure, unsure)
	}
	if h := s.Health(); !strings.Contains(h.Why, "The PIN is not offered again") {
		t.Errorf("Health: %+v", h)
	}
}

// TestEndsOutsideALogin: any other failure is tried again without end, and says when.
func TestEndsOutsideALogin(t *testing.T) {
	var s *Store
	var said []string
	s, started, first := ending(t, func(n int, p *inside, c hsm.Config) error {
		said = append(said, s.Health().Why)
		if n > mostUnsure+2 {
			return nil
		}
		c.BeforeLogin()
		return fmt.Errorf("%w: the token is not there", hsm.ErrUnavailable)
	})
	first.kill()
	eventually(t, "it works again", func() bool {
		return started.Load() > mostUnsure+2 && s.Health().OK
	})
	all := fmt.Sprint(said)
	for _, want := range []string{"the process inside ended; next attempt in 100ms", "the token is not there, 2 times in the last minute; next attempt in 200ms", "3 times in the last minute; next attempt in 400ms"} {
		if !strings.Contains(all, want) {
			t.Errorf("Health never said %q: %s", want, all)
		}
	}
}

// TestClosedWhileDown: nobody waits for a process that may never open.
func TestClosedWhileDown(t *testing.T) {
	s, started, first := ending(t, func(int, *inside, hsm.Config) error { return hsm.ErrUnavailable })
	first.kill()
	eventually(t, "a further process was tried", func() bool { return started.Load() > 1 })
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := s.Inventory(context.Background()); !errors.Is(err, hsm.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// still is a process that says nothing until it is killed.
type still struct{ killed chan struct{} }

func (p *still) kill()        { close(p.killed) }
func (p *still) wait() string { return "" }

// TestStandstill: a process that says nothing is ended.
func TestStandstill(t *testing.T) {
	p := &still{make(chan struct{})}
	s, now := &Store{life: t.Context()}, &session{process: p, ended: make(chan struct{})}
	go func() {
		<-p.killed
		close(now.ended)
	}()
	s.watch(now, time.Millisecond, 20*time.Millisecond)
	if why := now.hung.Load(); why == nil || !strings.Contains(*why, "stood still for 20ms") {
		t.Errorf("nobody says why it was ended: %v", why)
	}
}

func TestPace(t *testing.T) {
	var p restartBackoff
	now := time.Unix(0, 0)
	for i, want := range []struct {
		served, pause time.Duration
		times         int
	}{{0, 100 * time.Millisecond, 1}, {0, 200 * time.Millisecond, 2}, {time.Second, 400 * time.Millisecond, 3}, {quietTime + time.Second, 100 * time.Millisecond, 1}, {0, 200 * time.Millisecond, 2}} {
		now = now.Add(want.served)
		if pause, times := p.next(now, want.served); pause != want.pause || times != want.times {
			t.Errorf("end %d: %v, %d; want %v, %d", i, pause, times, want.pause, want.times)
		}
	}
	for range 20 {
		p.next(now, 0)
	}
	if pause, _ := p.next(now, 0); pause != lastPause {
		t.Errorf("the longest pause is %v", pause)
	}
}
