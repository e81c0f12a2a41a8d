//go:build installed && linux && !clientonly && cgo && !nopkcs11

package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestGuidesInstalled follows four guides and the procedures of nodes.md on the production layout.
func TestGuidesInstalled(t *testing.T) {
	const scenario = "guides.txt"
	followed := readScenario(t, scenario)
	for link, steps := range readSections(t, "guides") {
		page, _, _ := strings.Cut(link, "#")
		last := steps[len(steps)-1]
		if slices.Contains([]string{"acme.md", "code-signing.md", "jwt.md", "ssh.md"}, page) &&
			!slices.ContainsFunc(followed, func(s scenarioStep) bool { return s.source == link && s.line == last.line }) {
			t.Errorf("%s does not follow %s to its end", scenario, link)
		}
	}
	if err := os.CopyFS("/run/shared/docs", os.DirFS("testdata/docs")); err != nil {
		t.Fatal(err)
	}
	shell := machineShells(t)
	runScenario(t, scenario, func(host string) *pageRun {
		switch host {
		case "":
			host = "admin"
		case "server":
			host = "app"
		}
		return shell(host)
	})
}
