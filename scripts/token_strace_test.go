//go:build extended

package scripts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// TestTokenPINsStayOutOfArguments makes a token under strace, which writes down
// every program started with its arguments and environment.
func TestTokenPINsStayOutOfArguments(t *testing.T) {
	needSoftHSM(t)
	testenv.Tool(t, "strace")
	dir, trace := filepath.Join(t.TempDir(), "hsm"), filepath.Join(t.TempDir(), "trace")
	r := command(t, nil, "strace", "-f", "-v", "-s", "4096", "-e", "trace=execve", "-o", trace,
		"bash", "./softhsm-token", "--dir", dir, "--label", "node-1")
	if r.code != 0 {
		t.Fatalf("exit %d: %s", r.code, r.stderr)
	}
	pins := map[string]string{}
	for _, name := range []string{"pin", "so-pin"} {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if pins[name] = string(b); len(b) != 32 {
			t.Errorf("%s has %d characters", name, len(b))
		}
	}
	calls, err := os.ReadFile(trace)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(calls), "softhsm2-util") {
		t.Fatalf("the trace does not show softhsm2-util:\n%s", calls)
	}
	for name, pin := range pins {
		if strings.Contains(string(calls), pin) {
			t.Errorf("%s stands in some program's arguments or environment", name)
		}
		if strings.Contains(r.stdout+r.stderr, pin) {
			t.Errorf("%s was printed", name)
		}
	}

	// The PIN opens the token; another does not.
	env := []string{"SOFTHSM2_CONF=" + filepath.Join(dir, "softhsm2.conf")}
	login := func(pin string) result {
		return command(t, env, "pkcs11-tool", "--module", softHSM, "--token-label", "node-1", "--login", "--pin", pin, "--list-objects")
	}
	if r := login(pins["pin"]); r.code != 0 {
		t.Errorf("the PIN does not open the token: %s", r.stderr)
	}
	if r := login(pins["so-pin"]); r.code == 0 {
		t.Error("the security officer's PIN opens the token as a user")
	}
}
