//go:build unix && cgo && !nopkcs11

package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	_ "github.com/chancery-project/chancery/authority/hsm/pkcs11" // for the process that this binary starts
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// faulty is a SoftHSM token behind two modules that misbehave on request; see
// ../pkcs11/testdata/faultmodule.c and testdata/fatalmodule.c for what they can do.
type faulty struct {
	*hsmtest.SoftHSM
	dir string
	log lines
}

// lines is a log that a test reads while others write.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func newFaulty(t testing.TB) *faulty {
	t.Helper()
	f := &faulty{SoftHSM: hsmtest.NewSoftHSM(t, "a"), dir: t.TempDir()}
	t.Setenv("CHANCERY_FAULT_DIR", f.dir)
	t.Setenv("CHANCERY_FAULT_MODULE", f.Module)
	front, behind, err := modules()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("CHANCERY_FATAL_MODULE", behind)
	f.Module = front
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the log:\n%s", f.log.String())
		}
	})
	return f
}

// modules builds both, once: each process loads them anew.
func modules() (front, behind string, err error) {
	built.Do(func() {
		for i, source := range []string{"testdata/fatalmodule.c", "../pkcs11/testdata/faultmodule.c"} {
			library := filepath.Join(scratch, strings.TrimSuffix(filepath.Base(source), ".c")+".so")
			out, err := exec.Command("cc", "-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o", library, source, "-ldl").CombinedOutput()
			if err != nil {
				built.err = fmt.Errorf("build %s: %w\n%s", source, err, out)
				return
			}
			built.libraries[i] = library
		}
	})
	return built.libraries[0], built.libraries[1], built.err
}

var built struct {
	sync.Once
	libraries [2]string
	err       error
}

// set makes a fault, renamed into place so that the module never reads half a number.
func (f *faulty) set(t testing.TB, name string, number int) {
	t.Helper()
	tmp := filepath.Join(f.dir, "tmp")
	if err := os.WriteFile(tmp, []byte(strconv.Itoa(number)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(tmp, filepath.Join(f.dir, name)); err != nil {
		t.Fatal(err)
	}
}

func (f *faulty) clear(t testing.TB, name string) {
	t.Helper()
	if err := os.Remove(filepath.Join(f.dir, name)); err != nil {
		t.Fatal(err)
	}
}

// logins counts the calls of C_Login, of all processes.
func (f *faulty) logins(t testing.TB) int { return f.count(t, "C_Login") }

func (f *faulty) count(t testing.TB, call string) int {
	t.Helper()
	calls, err := os.ReadFile(filepath.Join(f.dir, "calls"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(string(calls), call+"\n")
}

func (f *faulty) open(t testing.TB, change func(*hsm.Config)) *Store {
	t.Helper()
	c := f.Config("a")
	if change != nil {
		change(&c)
	}
	s, err := Open(hsmtest.Context(t), c, slog.New(slog.NewTextHandler(&f.log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// hold lets a generation stand still in the device, in front of which all others wait.
func (f *faulty) hold(t testing.TB, ks hsm.KeyStore) (release func()) {
	t.Helper()
	before := f.count(t, "hang")
	f.set(t, "rv.C_GenerateKeyPair", 0x62) // CKR_KEY_SIZE_RANGE: nothing is made in the end
	f.set(t, "hang.C_GenerateKeyPair", 0)
	ended := make(chan error)
	go func() {
		_, err := ks.Generate(context.Background(), hsmtest.SpecFor(t, lifecycle.ES256))
		ended <- err
	}()
	eventually(t, "the generation hangs", func() bool { return f.count(t, "hang") > before })
	return func() {
		f.clear(t, "hang.C_GenerateKeyPair")
		if err := <-ended; !errors.Is(err, hsm.ErrUnsupported) {
			t.Errorf("the generation ended with %v", err)
		}
		f.clear(t, "rv.C_GenerateKeyPair")
	}
}

func TestConformanceSoftHSM(t *testing.T) {
	if testing.Short() {
		t.Skip("generates many RSA keys: make race runs it")
	}
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		tokens := newFaulty(t)
		return hsmtest.Factory{
			Open: func(t testing.TB, change func(*hsm.Config)) hsm.KeyStore {
				return withLongGrace(tokens.open(t, change))
			},
			Hold: tokens.hold, NoMLDSA: true,
		}
	})
}

// signsAgain waits until the key store signs, and refuses every error but the one that
// says that there is none.
func signsAgain(t *testing.T, s *Store, ref hsm.Ref) {
	t.Helper()
	eventually(t, "it signs again", func() bool {
		_, err := s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "again"))
		if err != nil && !errors.Is(err, hsm.ErrUnavailable) {
			t.Fatal(err)
		}
		return err == nil
	})
}

// TestFatalModule: whatever ends the process with the module, this one lives, says what
// happened, and signs with every key afterwards. The PIN is offered once to each process.
func TestFatalModule(t *testing.T) {
	tokens := newFaulty(t)
	s := tokens.open(t, nil)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	other := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES384), lifecycle.ES384)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	tokens.set(t, shortLimitFault, 1) // the only call of this process is the one that hangs
	s = tokens.open(t, func(c *hsm.Config) { c.Concurrency = 1 })
	closeAtEnd(t, s)
	for i, c := range []struct{ fault, why string }{
		{"hang.C_Sign", "have been inside the PKCS#11 module for more than 100ms"},
		{"crash.C_Sign", "the PKCS#11 library crashed (abort)"},
		{"segv.C_Sign", "the PKCS#11 library crashed (segmentation violation)"},
		{"exit.C_Sign", "ended by itself (exit status 3)"},
	} {
		tokens.set(t, c.fault, 1)
		_, err := s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "m"))
		if !errors.Is(err, hsm.ErrUnavailable) || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: %v", c.fault, err)
		}
		if c.fault == "hang.C_Sign" {
			tokens.clear(t, c.fault)
		}
		signsAgain(t, s, ref)
		signsAgain(t, s, other)
		if n := tokens.logins(t); s.Restarts() != uint64(i+1) || n != i+3 {
			t.Errorf("%s: %d restarts, %d logins", c.fault, s.Restarts(), n)
		}
	}
	if text := tokens.log.String(); strings.Contains(text, hsmtest.UserPIN) || !strings.Contains(text, "SIGABRT") {
		t.Errorf("the log shows the PIN, or not the crash:\n%s", text)
	}
}

// TestPINRefusedAfterARestart: the next process learns that the PIN was changed. None
// after it asks the token.
func TestPINRefusedAfterARestart(t *testing.T) {
	tokens := newFaulty(t)
	s := tokens.open(t, nil)
	closeAtEnd(t, s)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	before := tokens.logins(t)
	tokens.set(t, "rv.C_Login", 0xA0) // CKR_PIN_INCORRECT
	s.session.Load().process.kill()
	eventually(t, "it is locked", func() bool { return s.Health().Locked })
	_, err := s.Sign(hsmtest.Context(t), ref, hsmtest.InputFor(ref.Alg, "m"))
	if !errors.Is(err, hsm.ErrLocked) || !strings.Contains(err.Error(), "refused the PIN") {
		t.Errorf("Sign: %v", err)
	}
	s.tended.Wait()
	if n := tokens.logins(t); n != before+1 {
		t.Errorf("the token was asked %d times, want once", n-before)
	}
}

// TestCrashInsideALogin: the token counts the attempt as a wrong PIN, so there is no other.
func TestCrashInsideALogin(t *testing.T) {
	tokens := newFaulty(t)
	s := tokens.open(t, nil)
	closeAtEnd(t, s)
	before := tokens.logins(t)
	tokens.set(t, "crash.C_Login", 1)
	tokens.set(t, "flags", 0x10000) // CKF_USER_PIN_COUNT_LOW
	s.session.Load().process.kill()
	eventually(t, "it is locked", func() bool { return s.Health().Locked })
	s.tended.Wait()
	if n := tokens.logins(t); n != before+1 || s.Restarts() != 2 {
		t.Errorf("the token was asked %d times by %d processes, want once by 2", n-before, s.Restarts())
	}
}

// TestChild: the process hides what it holds, outlives signals that are meant for the node,
// and ends with the connection while the library hangs.
func TestChild(t *testing.T) {
	tokens := newFaulty(t)
	s := tokens.open(t, nil)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	p := s.session.Load().process.(*child)
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		if err := p.cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
	}
	hsmtest.SignAndVerify(t, s, ref, "after the signals")
	tokens.set(t, "hang.C_Sign", 0)
	ctx, expire := hsmtest.ManualDeadline()
	result := make(chan error, 1)
	go func() {
		_, err := s.Sign(ctx, ref, hsmtest.InputFor(ref.Alg, "m"))
		result <- err
	}()
	eventually(t, "the call hangs", func() bool { return tokens.count(t, "hang") == 1 })
	expire()
	if err := <-result; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("into a hanging library: %v", err)
	}
	now := s.session.Load()
	if err := now.conn.Close(); err != nil { // as the end of the node does
		t.Error(err)
	}
	<-now.ended
	if state := p.cmd.ProcessState; state == nil {
		t.Error("the process was not waited for")
	}
	tokens.clear(t, "hang.C_Sign")
	signsAgain(t, s, ref)
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// TestOpenFails: the reason that a driver gives is the reason that a node ends with.
func TestOpenFails(t *testing.T) {
	tokens := newFaulty(t)
	for name, c := range map[string]struct {
		change func(*hsm.Config)
		is     error
		text   string
	}{
		"no such token":   {func(c *hsm.Config) { c.TokenLabel = "b" }, hsm.ErrUnavailable, `token "b" is not there`},
		"no such module":  {func(c *hsm.Config) { c.Module = "/nowhere.so" }, hsm.ErrUnavailable, "cannot be loaded"},
		"no PIN file":     {func(c *hsm.Config) { c.PINFile = "/nowhere" }, hsm.ErrSecretFile, "pin_file"},
		"another program": {func(c *hsm.Config) { c.Command = []string{"false"} }, hsm.ErrUnavailable, "ended by itself (exit status 1)"},
		"no program":      {func(c *hsm.Config) { c.Command = []string{"/nowhere"} }, fs.ErrNotExist, "start the key store's process"},
		"a crash":         {func(*hsm.Config) { tokens.set(t, "crash.C_Login", 1) }, hsm.ErrUnavailable, "crashed (abort)"},
	} {
		conf := tokens.Config("a")
		c.change(&conf)
		s, err := Open(hsmtest.Context(t), conf, slog.New(slog.NewTextHandler(&tokens.log, nil)))
		if s != nil || !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestStartsNoneItself: a program that takes the words for something else is not started by
// itself without end.
func TestStartsNoneItself(t *testing.T) {
	tokens := newFaulty(t)
	t.Setenv(envStarted, "1")
	if _, err := Open(hsmtest.Context(t), tokens.Config("a"), slog.New(slog.DiscardHandler)); !errors.Is(err, errNotServed) {
		t.Errorf("Open: %v", err)
	}
}
