//go:build installed && linux && !clientonly && cgo && !nopkcs11

package main

import (
	"os"
	"testing"
)

// TestGuidesInstalled follows four guides and the procedures of maintenance.md on the production layout.
func TestGuidesInstalled(t *testing.T) {
	if err := os.CopyFS("/run/shared/docs", os.DirFS("testdata/docs")); err != nil {
		t.Fatal(err)
	}
	shell := machineShells(t)
	runScenario(t, "guides.txt", func(host string) *pageRun {
		switch host {
		case "":
			host = "admin"
		case "server":
			host = "app"
		}
		return shell(host)
	})
}
