// Package testenv skips tests that do not belong to the current tier or cannot run on this machine.
package testenv

import (
	"os"
	"os/exec"
	"runtime"
	"testing"
)

// NeedServers skips a test that starts servers under -short. Test harnesses call it, so that new
// tests land in the right tier. `make test` sets CHANCERY_TEST_SERVERS=1 for its two scenarios.
func NeedServers(t testing.TB) {
	t.Helper()
	if testing.Short() && os.Getenv("CHANCERY_TEST_SERVERS") != "1" {
		t.Skip("starts servers: run it without -short")
	}
}

// NeedLinux skips the test on other systems, which lack the feature.
func NeedLinux(t testing.TB, feature string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skipf("%s needs Linux", feature)
	}
}

// Tool returns the path of a program, or ends the test with Missing.
func Tool(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Missing(t, name)
	}
	return path
}

// Missing ends a test that needs a program or library that is not installed.
// It skips the test under -short unless CI is set, and fails it otherwise.
func Missing(t testing.TB, name string) {
	t.Helper()
	end := t.Fatalf
	if testing.Short() && os.Getenv("CI") == "" {
		end = t.Skipf
	}
	end("%s is not installed: run `make deps`", name)
}
