//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSelectToken(t *testing.T) {
	tokens := hsmtest.NewSoftHSM(t, "alpha", "beta", "twin", "twin")
	alpha := open(t, tokens.Config("alpha"))
	serial := alpha.Health().Serial
	if serial == "" {
		t.Fatal("no serial in Health")
	}
	bySerial := tokens.Config("alpha")
	bySerial.TokenLabel, bySerial.TokenSerial = "", serial
	if got := open(t, bySerial).Health().Serial; got != serial {
		t.Errorf("opened serial %s, asked for %s", got, serial)
	}
	byURI := hsm.Config{TokenURI: "pkcs11:token=alpha;model=SoftHSM%20v2?module-path=" + tokens.Module + "&pin-source=file:" + tokens.PINFile("alpha")}
	if got := open(t, byURI).Health().Serial; got != serial {
		t.Errorf("opened serial %s by URI, asked for %s", got, serial)
	}
	for name, test := range map[string]struct {
		change func(*hsm.Config)
		want   []string
	}{
		"absent label":  {func(c *hsm.Config) { c.TokenLabel = "gamma" }, []string{`token "gamma" is not there`, `"alpha" (serial ` + serial, `"beta"`}},
		"absent serial": {func(c *hsm.Config) { c.TokenLabel, c.TokenSerial = "", "00" }, []string{"token with serial 00 is not there", `"beta"`}},
		"two labels":    {func(c *hsm.Config) { c.TokenLabel = "twin" }, []string{`2 tokens are token "twin"`, "set token_label and token_serial", `"twin" (serial `}},
		"disagreement":  {func(c *hsm.Config) { c.TokenLabel, c.TokenSerial = "beta", serial }, []string{`token "beta" with serial ` + serial + " is not there"}},
		"neither":       {func(c *hsm.Config) { c.TokenLabel = "" }, []string{"neither token_label nor token_serial", `"alpha"`}},
		"another model": {func(c *hsm.Config) { c.TokenURI = "pkcs11:token=alpha;model=Luna" }, []string{`token "alpha" with model Luna is not there`}},
		"another slot":  {func(c *hsm.Config) { c.TokenURI = "pkcs11:slot-id=9999" }, []string{"slot 9999 is not there"}},
		"two modules":   {func(c *hsm.Config) { c.TokenURI = "pkcs11:token=alpha?module-path=/other.so" }, []string{"token_uri and module disagree"}},
		"no module":     {func(c *hsm.Config) { c.Module = "" }, []string{"module is not set"}},
		"relative":      {func(c *hsm.Config) { c.Module = "libsofthsm2.so" }, []string{"not an absolute path"}},
		"no library":    {func(c *hsm.Config) { c.Module = "/nonexistent/lib.so" }, []string{"/nonexistent/lib.so cannot be loaded"}},
		"not a library": {func(c *hsm.Config) { c.Module = tokens.Conf }, []string{"cannot be loaded"}},
	} {
		cfg := tokens.Config("alpha")
		test.change(&cfg)
		err := mustRefuse(t, cfg)
		for _, want := range test.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want %q in it", name, err, want)
			}
		}
	}
	// The refusals must not have disturbed the open store.
	hsmtest.SignAndVerify(t, alpha, hsmtest.RefTo(hsmtest.Generate(t, alpha, lifecycle.ES256), lifecycle.ES256), "m")
}

func TestThreeTokensInOneProcess(t *testing.T) {
	labels := []string{"n1", "n2", "n3"}
	tokens := hsmtest.NewSoftHSM(t, labels...)
	var stores []*Store
	var made []hsm.Object
	for _, label := range labels {
		s := open(t, tokens.Config(label))
		stores = append(stores, s)
		made = append(made, hsmtest.Generate(t, s, lifecycle.ES256))
	}
	for i, s := range stores {
		for j, o := range made {
			_, err := s.Find(hsmtest.Context(t), o.ID)
			if found := err == nil; found != (i == j) || !found && !errors.Is(err, hsm.ErrNotFound) {
				t.Errorf("key of %s looked up on %s: %v", labels[j], labels[i], err)
			}
		}
	}
	if err := stores[0].Close(); err != nil {
		t.Fatal(err)
	}
	for i := 1; i < 3; i++ {
		hsmtest.SignAndVerify(t, stores[i], hsmtest.RefTo(made[i], lifecycle.ES256), "one neighbour closed")
	}
}

func TestWrongPINIsTriedOnce(t *testing.T) {
	tokens := newFaulty(t, "chancery-n2")
	tokens.WritePIN(t, "chancery-n2", "not the PIN\n")
	const alarm = "token 'chancery-n2' refused the PIN. Not retried, because a token locks after a few attempts. Fix pin_file, then restart."
	for range 3 {
		if err := mustRefuse(t, tokens.Config("chancery-n2")); !errors.Is(err, hsm.ErrLocked) || !strings.Contains(err.Error(), alarm) {
			t.Errorf("Open: %v", err)
		}
	}
	if n := tokens.logins(t); n != 1 {
		t.Errorf("%d logins with a wrong PIN, want 1", n)
	}
	tokens.WritePIN(t, "chancery-n2", hsmtest.UserPIN)
	open(t, tokens.Config("chancery-n2"))
}

func TestTokenWithoutPINIsRetried(t *testing.T) {
	tokens := newFaulty(t, "a")
	tokens.set(t, "once.C_Login", pkcs11.CKR_USER_PIN_NOT_INITIALIZED)
	err := mustRefuse(t, tokens.Config("a"))
	if !errors.Is(err, hsm.ErrUnavailable) || errors.Is(err, hsm.ErrLocked) || !strings.Contains(err.Error(), "no user PIN") {
		t.Errorf("Open = %v, want an unavailable token without a user PIN", err)
	}
	open(t, tokens.Config("a"))
}

// TestWrongPINWhileLoggedIn: a token accepts any PIN from a process that is logged
// in, so the driver must notice by itself.
func TestWrongPINWhileLoggedIn(t *testing.T) {
	tokens := newFaulty(t, "a")
	open(t, tokens.Config("a"))
	tokens.WritePIN(t, "a", "not the PIN")
	if err := mustRefuse(t, tokens.Config("a")); !errors.Is(err, hsm.ErrLocked) || !strings.Contains(err.Error(), "another PIN") {
		t.Errorf("Open with a wrong PIN beside an open store: %v", err)
	}
	if n := tokens.logins(t); n != 1 {
		t.Errorf("%d logins, want 1", n)
	}
}

// TestTokensWithEqualSerials: many modules give all their tokens one serial. The PIN
// goes to the token that was named, and to no other.
func TestTokensWithEqualSerials(t *testing.T) {
	tokens := newFaulty(t, "first", "second", "third")
	tokens.set(t, "twins", 1)
	var made []hsm.Object
	var stores []*Store
	for _, label := range []string{"third", "first", "second"} {
		s := open(t, tokens.Config(label))
		stores, made = append(stores, s), append(made, hsmtest.Generate(t, s, lifecycle.ES256))
	}
	for i, s := range stores {
		for j, o := range made {
			if _, err := s.Find(hsmtest.Context(t), o.ID); (err == nil) != (i == j) {
				t.Errorf("key pair %d looked up in store %d: %v", j, i, err)
			}
		}
	}
	tokens.WritePIN(t, "second", "not the PIN")
	if err := mustRefuse(t, tokens.Config("second")); !errors.Is(err, hsm.ErrLocked) {
		t.Errorf("another PIN for an open token: %v", err)
	}
	if n := tokens.logins(t); n != 3 {
		t.Errorf("%d logins, want 3", n)
	}
}

func TestLoginThatCouldLockTheToken(t *testing.T) {
	for name, flag := range map[string]uint{
		"one PIN attempt left":    pkcs11.CKF_USER_PIN_FINAL_TRY,
		"locked after wrong PINs": pkcs11.CKF_USER_PIN_LOCKED,
		"must be changed first":   pkcs11.CKF_USER_PIN_TO_BE_CHANGED,
	} {
		t.Run(name, func(t *testing.T) {
			tokens := newFaulty(t, "a")
			tokens.set(t, "flags", flag)
			if err := mustRefuse(t, tokens.Config("a")); !errors.Is(err, hsm.ErrLocked) || !strings.Contains(err.Error(), name) {
				t.Errorf("Open: %v", err)
			}
			if n := tokens.logins(t); n != 0 {
				t.Errorf("%d logins, want none", n)
			}
		})
	}
}

// TestDoubtfulPINCostsNoAttempt: what an editor added to the file is seen before the token is.
func TestDoubtfulPINCostsNoAttempt(t *testing.T) {
	tokens := newFaulty(t, "a")
	pin, err := os.ReadFile(tokens.Config("a").PINFile)
	if err != nil {
		t.Fatal(err)
	}
	tokens.WritePIN(t, "a", "\ufeff"+strings.TrimSpace(string(pin)))
	if err := mustRefuse(t, tokens.Config("a")); !errors.Is(err, hsm.ErrSecretFile) || !strings.Contains(err.Error(), "byte-order mark") {
		t.Errorf("Open: %v", err)
	}
	if n := tokens.logins(t); n != 0 {
		t.Errorf("%d logins, want none", n)
	}
}

func TestUnsafePINFile(t *testing.T) {
	tokens := hsmtest.NewSoftHSM(t, "a")
	cfg := tokens.Config("a")
	cfg.PINFile += ".gone"
	if err := mustRefuse(t, cfg); !errors.Is(err, hsm.ErrSecretFile) || !strings.Contains(err.Error(), "pin_file") {
		t.Errorf("missing pin_file: %v", err)
	}
}

// TestShorterTemplate: a token that does not know CKA_COPYABLE gets a template
// without it, and the read-back says what that means.
func TestShorterTemplate(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	tokens.set(t, "refuse", pkcs11.CKA_COPYABLE)
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.EdDSA} {
		o := hsmtest.Generate(t, s, alg)
		if !o.Attributes.Copyable || o.Attributes.Modifiable || o.Attributes.Decrypt || o.Attributes.Extractable {
			t.Errorf("%s read back: %+v", alg, o.Attributes)
		}
		hsmtest.SignAndVerify(t, s, hsmtest.RefTo(o, alg), "m")
	}
	tokens.set(t, "refuse", pkcs11.CKA_SENSITIVE)
	if _, err := s.Generate(hsmtest.Context(t), hsmtest.SpecFor(t, lifecycle.ES256)); !errors.Is(err, hsm.ErrUnsupported) {
		t.Errorf("a token without CKA_SENSITIVE: %v, want ErrUnsupported", err)
	}
	if !s.Health().OK {
		t.Errorf("a refusal made the store unhealthy: %s", s.Health().Why)
	}
}

// TestNeighbourOfFailures: whatever keeps one store from opening, the others of the module
// go on signing and stay connected.
func TestNeighbourOfFailures(t *testing.T) {
	tokens := newFaulty(t, "a", "b")
	cfg := tokens.Config("a")
	cfg.Concurrency = 1 // its session is open before the faults
	s := open(t, cfg)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	hsmtest.SignAndVerify(t, s, ref, "before")
	epoch := s.conn.epoch
	var signed atomic.Int64
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		for ; ; signed.Add(1) {
			select {
			case <-done:
				close(stopped)
				return
			default:
				hsmtest.SignAndVerify(t, s, ref, "beside a failure")
			}
		}
	}()
	eventually(t, "the neighbor is signing", func() bool { return signed.Load() > 0 })
	unknown := tokens.Config("b")
	unknown.TokenLabel = "c"
	mustRefuse(t, unknown)
	tokens.set(t, "once.C_OpenSession", pkcs11.CKR_SESSION_COUNT)
	if err := mustRefuse(t, tokens.Config("b")); !errors.Is(err, hsm.ErrUnavailable) {
		t.Errorf("no free session: %v", err)
	}
	tokens.WritePIN(t, "b", "not the PIN")
	if err := mustRefuse(t, tokens.Config("b")); !errors.Is(err, hsm.ErrLocked) {
		t.Errorf("wrong PIN: %v", err)
	}
	args := tokens.Config("b")
	args.InitArgs = "other='ones'"
	if err := mustRefuse(t, args); err == nil || !strings.Contains(err.Error(), "init_args") {
		t.Errorf("other init_args: %v", err)
	}
	close(done)
	<-stopped
	hsmtest.SignAndVerify(t, s, ref, "after")
	if s.conn.epoch != epoch {
		t.Error("the neighbour had to connect again")
	}
}

// TestModuleByPath: where dlopen does not find the main program (musl, macOS), the binding
// opens the module by its path, and crypto11 is left out.
func TestModuleByPath(t *testing.T) {
	tokens := newFaulty(t, "a")
	m, err := loadModule(tokens.Module)
	if err != nil {
		t.Fatal(err)
	}
	m.alone, m.raw = true, pkcs11.New(tokens.Module)
	s := open(t, tokens.Config("a"))
	if s.conn.p11 != nil {
		t.Error("crypto11 has opened the main program")
	}
	works(t, s)
}
