//go:build extended && !clientonly && !windows && cgo && !nopkcs11

package main

import "testing"

// TestRecoveryRunbooks runs the procedures that wait for several leases and elections.
func TestRecoveryRunbooks(t *testing.T) {
	t.Parallel()
	runScenario(t, "recovery.txt", startHosts(t))
}
