//go:build !clientonly && !windows && cgo && !nopkcs11

package main

import (
	"os"
	"testing"
)

// TestCustodianRunbooks runs the procedures that change who opens the kit. They need no cluster.
func TestCustodianRunbooks(t *testing.T) {
	t.Parallel()
	offline := &pageRun{name: "offline", dir: t.TempDir(), env: append(os.Environ(), "WEAK_KIT=1", "CHANCERY_CONFIG_DIR="+t.TempDir())}
	offline.startShell(t)
	hosts := map[string]*pageRun{"offline": offline}
	runScenario(t, "custodians.txt", func(host string) *pageRun { return hosts[host] })
}
