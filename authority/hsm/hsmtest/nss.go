package hsmtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// NewNSS makes a token of NSS softokn, the library behind Firefox, in a temporary
// directory, and says how to open it. It differs from SoftHSM in what many devices do:
// it wants parameters, dislikes some templates and denies that its keys are its own.
func NewNSS(t testing.TB) hsm.Config {
	t.Helper()
	dir, label := t.TempDir(), "nss"
	module := "libsoftokn3.so"
	if runtime.GOOS == "darwin" {
		module = "libsoftokn3.dylib"
	}
	cfg := hsm.Config{
		Driver: hsm.DriverPKCS11, Module: library(t, module), TokenLabel: label,
		PINFile: filepath.Join(dir, "pin"), ClusterID: "test-cluster", NodeName: "n-" + label,
		InitArgs: fmt.Sprintf("configDir='sql:%s' dbTokenDescription='%s'", dir, label),
	}
	if err := os.WriteFile(cfg.PINFile, []byte(UserPIN+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(testenv.Tool(t, "certutil"), "-N", "-d", "sql:"+dir, "-f", cfg.PINFile).CombinedOutput(); err != nil {
		t.Fatalf("certutil -N: %v\n%s", err, out)
	}
	return cfg
}
