//go:build installed && linux && !clientonly && cgo && !nopkcs11

package main

import (
	"os"
	"testing"
)

// TestPackage runs the runbooks unchanged on the machines of scripts/test/test-machines, which have real
// sudo, systemd and scp. Run it with make package-test.
func TestPackage(t *testing.T) {
	hosts := map[string]*pageRun{}
	for _, name := range hostNames {
		p := &pageRun{name: "installed", env: os.Environ(), shell: "/run/machines/" + name, scratch: "/run/shared", replace: readerInput}
		p.startShell(t)
		hosts[name] = p
	}
	runScenario(t, "package.txt", hosts)
}
