package scripts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// softHSM is the module that pkcs11-tool loads; Debian has it at both places.
const softHSM = "/usr/lib/softhsm/libsofthsm2.so"

func needSoftHSM(t *testing.T) {
	t.Helper()
	testenv.NeedLinux(t, "softhsm-token")
	if os.Getenv("CHANCERY_TEST_NO_SOFTHSM") == "1" {
		t.Skip("CHANCERY_TEST_NO_SOFTHSM=1")
	}
	for _, program := range []string{"softhsm2-util", "pkcs11-tool", "script"} {
		testenv.Tool(t, program)
	}
}

func TestTokenTakesGivenPINs(t *testing.T) {
	needSoftHSM(t)
	dir := t.TempDir()
	pin := filepath.Join(dir, "my-pin")
	if err := os.WriteFile(pin, []byte("correct horse\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := script(t, nil, "softhsm-token", "--dir", dir, "--label", "n1", "--pin-file", pin)
	if r.code != 0 {
		t.Fatalf("exit %d: %s", r.code, r.stderr)
	}
	env := []string{"SOFTHSM2_CONF=" + filepath.Join(dir, "softhsm2.conf")}
	r = command(t, env, "pkcs11-tool", "--module", softHSM, "--token-label", "n1", "--login", "--pin", "correct horse", "--list-objects")
	if r.code != 0 {
		t.Errorf("the given PIN does not open the token: %s", r.stderr)
	}
}

func TestTokenIsNeverReplaced(t *testing.T) {
	needSoftHSM(t)
	dir := t.TempDir()
	if r := script(t, nil, "softhsm-token", "--dir", dir, "--label", "n1"); r.code != 0 {
		t.Fatalf("exit %d: %s", r.code, r.stderr)
	}
	before, err := filepath.Glob(filepath.Join(dir, "tokens", "*"))
	if err != nil {
		t.Fatal(err)
	}
	r := script(t, nil, "softhsm-token", "--dir", dir, "--label", "n1")
	if r.code != 1 || !strings.Contains(r.stderr, "left as it is") {
		t.Errorf("a second time: exit %d, %s", r.code, r.stderr)
	}
	if r := script(t, nil, "softhsm-token", "--dir", dir, "--label", "n2"); r.code != 0 {
		t.Errorf("another label beside it: exit %d, %s", r.code, r.stderr)
	}
	after, err := filepath.Glob(filepath.Join(dir, "tokens", "*"))
	if err != nil || len(before) != 1 || len(after) != 2 {
		t.Errorf("%d tokens, then %d, %v", len(before), len(after), err)
	}
}

func TestTokenRefuses(t *testing.T) {
	needSoftHSM(t)
	short := filepath.Join(t.TempDir(), "pin")
	if err := os.WriteFile(short, []byte("1234"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"nothing":     {nil, 2, "usage"},
		"no label":    {[]string{"--dir", t.TempDir()}, 2, "usage"},
		"odd":         {[]string{"--dir"}, 2, "usage"},
		"unknown":     {[]string{"--pin", "1234"}, 2, "usage"},
		"quote":       {[]string{"--dir", t.TempDir(), "--label", "n1'; id'"}, 1, "label"},
		"long label":  {[]string{"--dir", t.TempDir(), "--label", strings.Repeat("n", 33)}, 1, "label"},
		"short PIN":   {[]string{"--dir", t.TempDir(), "--label", "n1", "--pin-file", short}, 1, "fewer than 8"},
		"not a place": {[]string{"--dir", "/dev/null/x", "--label", "n1"}, 1, "mkdir"},
	} {
		r := script(t, nil, "softhsm-token", c.args...)
		if r.code != c.code || !strings.Contains(r.stderr, c.says) {
			t.Errorf("%s: exit %d, %s", name, r.code, r.stderr)
		}
	}
}
